package holdfast

// This file writes and checks sequencers. docs/internals/sequencers.md defines the format.

import (
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

var sequencerFormat = regexp.MustCompile(`^hfs1\.([\w-]+)\.([xs])\.([1-9]\d{0,18})\.([1-9]\d{0,9})\.` +
	`(\d{1,3}(?:~\d{1,3}){0,14})?\.([\w-]+(?:~[\w-]+)*)\.end$`)

const (
	// maxSequencerLength is enough for 16 names of 1,024 bytes, the most that a server allows.
	maxSequencerLength = 24576
	// maxSequencerTTL keeps the sender from deciding for how long a frozen receiver blocks its database.
	maxSequencerTTL = time.Minute
)

// Protected says what the receiver of a sequencer protects. Set either Locks or Semaphore.
type Protected struct {
	// Locks are the locks that the sender must hold. A permit of a semaphore with such a name is refused.
	Locks []string
	// Semaphore is the semaphore of which the sender must hold permits. A lock with that name is refused.
	Semaphore string
	// Namespace is the namespace of the names. Empty means "default".
	Namespace string
	// Within is the limit of FenceSequencer, as for FenceWithin. Zero means the sender's TTL, but at most a minute.
	Within time.Duration
}

// guardTerms is the part of a lease that the guard reads, and that a sequencer carries.
type guardTerms struct {
	namespace string
	names     []string
	shared    bool
	token     uint64
	slots     []int
	ttl       time.Duration
	// lease is nil at the receiver of a sequencer.
	lease *Lease
}

// Sequencer returns the text to send to a service that writes for this lease, or the result of Err if the lease has
// ended. That service passes it to FenceSequencer or CheckSequencer. It is neither a secret nor a credential.
func (l *Lease) Sequencer() (string, error) {
	if err := l.Err(); err != nil {
		return "", err
	}
	return l.guardTerms().sequencer(), nil
}

// CheckSequencer checks that a sequencer comes from an exclusive lease on the protected locks, and returns its fencing
// token. Only your store can tell whether that token is stale. For PostgreSQL, call FenceSequencer instead.
//
// The error matches ErrRefused if the sequencer is malformed, is a reader's, or is not for what is protected.
func CheckSequencer(sequencer string, protected Protected) (uint64, error) {
	if protected.Semaphore != "" {
		return 0, newError(ErrRefused, "invalid Semaphore: call CheckPermits, which also returns the slots")
	}
	h, err := readSequencer(sequencer, protected)
	return h.token, err
}

// CheckPermits is like CheckSequencer, for a protected Semaphore. Tokens rise only within a slot, so compare the token
// for each of the slots.
func CheckPermits(sequencer string, protected Protected) (token uint64, slots []int, err error) {
	if protected.Semaphore == "" {
		return 0, nil, newError(ErrRefused, "invalid Semaphore: give its name, or call CheckSequencer for a lock")
	}
	h, err := readSequencer(sequencer, protected)
	return h.token, h.slots, err
}

// names returns nothing unless exactly one field says what is protected.
func (p Protected) names() []string {
	switch {
	case p.Semaphore == "":
		return p.Locks
	case len(p.Locks) == 0:
		return []string{p.Semaphore}
	}
	return nil
}

func isSequencer(text string) bool {
	return len(text) <= maxSequencerLength && sequencerFormat.MatchString(text)
}

func (l *Lease) guardTerms() guardTerms {
	return guardTerms{namespace: namespaceOrDefault(l.client.namespace), names: l.target.names, shared: l.target.shared,
		token: l.token, slots: l.Slots(), ttl: l.timeToLive(), lease: l}
}

func (h guardTerms) sequencer() string {
	mode := "x"
	if h.shared {
		mode = "s"
	}
	var slots, names []string
	for _, slot := range h.slots {
		slots = append(slots, strconv.Itoa(slot))
	}
	for _, name := range h.names {
		names = append(names, base64URL(name))
	}
	return fmt.Sprintf("hfs1.%s.%s.%d.%d.%s.%s.end", base64URL(h.namespace), mode, h.token,
		max(h.ttl, time.Millisecond).Milliseconds(), strings.Join(slots, "~"), strings.Join(names, "~"))
}

// readSequencer checks a sequencer, and returns its content with only the receiver's names and with a capped TTL.
func readSequencer(text string, protected Protected) (guardTerms, error) {
	// No message quotes the text, which may be a secret that was sent by mistake.
	refuse := func(format string, args ...any) (guardTerms, error) {
		return guardTerms{}, newError(ErrRefused, "invalid sequencer: "+format, args...)
	}
	const malformed = "it is malformed; pass the whole text of Lease.Sequencer"
	switch {
	case len(protected.names()) == 0:
		return guardTerms{}, newError(ErrRefused, "invalid Protected: set either Locks or Semaphore")
	case text == "":
		return refuse("it is empty; the holder must send Lease.Sequencer")
	case !isSequencer(text):
		return refuse(malformed)
	}
	fields := strings.Split(text, ".")
	space, mode, digits, ttlMs, slots, held := fields[1], fields[2], fields[3], fields[4], fields[5], fields[6]
	token, err := strconv.ParseUint(digits, 10, 63)
	h := guardTerms{namespace: namespaceOrDefault(protected.Namespace), names: protected.names(), token: token}
	switch {
	case err != nil:
		return refuse(malformed)
	case mode == "s":
		return refuse("a shared lease guards no writes; use an exclusive lease")
	case space != base64URL(h.namespace):
		return refuse("its namespace is not %q", h.namespace)
	case len(protected.Locks) > 0 && slots != "":
		return refuse("it is for permits of a semaphore, not for a lock")
	case protected.Semaphore != "" && slots == "":
		return refuse("it is for a lock, not for permits of a semaphore")
	}
	for _, name := range h.names {
		if !strings.Contains("~"+held+"~", "~"+base64URL(name)+"~") {
			return refuse("its lease does not hold %q", name)
		}
	}
	// The format has checked these numbers. A lock has no slots, which Split returns as one empty text.
	for each := range strings.SplitSeq(slots, "~") {
		if slot, err := strconv.Atoi(each); err == nil {
			h.slots = append(h.slots, slot)
		}
	}
	ttl, _ := time.ParseDuration(ttlMs + "ms")
	h.ttl = min(ttl, maxSequencerTTL)
	return h, nil
}

func base64URL(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

func namespaceOrDefault(namespace string) string {
	if namespace == "" {
		return "default"
	}
	return namespace
}
