-- Lock values are shorter than this. GETRANGE up to here avoids copying a read lock with all its readers.
local LAST_VALUE_BYTE = '63'

-- Returns the key of a lease's holder metadata, which expires with the lease. It is named by the token in
-- "hash:token", so it survives a resume and is never mistaken for a later holder's. No vote depends on metadata.
local function metadataKey(key, value) return key .. METADATA .. sub(value, 34) end
