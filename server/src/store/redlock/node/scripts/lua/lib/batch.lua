-- Starts a batch script. "entries" is a flat array with a fixed number of fields per entry.
-- The reply is { status, one vote letter per entry, details of the votes in order }.
local entries, server = cmsgpack.unpack(ARGV[1]), ARGV[2]
local reply, replyLength, votes = { '', '' }, 2, {}
local OK, REFUSED, HELD, MISSING, LOST, GONE = 'o', 'n', 'h', 'x', 'l', 'g'
local TOKEN_LOW, TOKEN_AHEAD, TOKEN_BEHIND = 'l', 'a', 'b'
--#include lib/lock-values
