package holdfast

import (
	"cmp"
	"slices"
	"sync"

	"holdfast/internal/unary"
)

// The last tokens of free names are remembered while a watch knows no more than this many names.
const maxRememberedNames = 10_000

// NameState lists the current holders of a name.
type NameState struct {
	Name string
	// Holder is the exclusive holder or the oldest reader; nil if the lock is free.
	Holder *Holder
	// Readers is ordered by token, and Permits by slot.
	Readers, Permits []Holder
}

// place identifies the lock of a name (the zero value), a reader by its token, or a permit by its slot.
type place struct {
	isReader, isPermit bool
	number             uint64
}

type occupant struct {
	holder *Holder
	// call is the latest call that reported the holder.
	call int
}

type watchedName struct {
	places map[place]occupant
	// lastTokens has the greatest token of the lock and of each permit.
	lastTokens map[place]uint64
	isQueued   bool
}

// watchState is a watch's view of who holds each name. It merges the responses of successive Watch calls, one for each
// reconnection, and keeps only the latest change of each name.
type watchState struct {
	// wake signals that next may have a change.
	wake chan struct{}

	mutex   sync.Mutex
	names   map[string]*watchedName
	changed []string
	call    int
	// isComplete is set once the current call has sent the whole state.
	isComplete bool
}

func newWatchState() *watchState {
	return &watchState{wake: make(chan struct{}, 1), names: map[string]*watchedName{}}
}

// begin starts a new call, which sends the whole state first.
func (s *watchState) begin() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.call++
	s.isComplete = false
}

func (s *watchState) isCurrent() bool {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.isComplete
}

func (s *watchState) apply(response unary.WatchResponse) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	for _, update := range response.Parts {
		if update.Slot != nil {
			s.update(update, place{isPermit: true, number: uint64(*update.Slot)})
		} else {
			s.update(update, place{isReader: true, number: update.Token})
		}
	}
	for _, update := range response.Names {
		s.update(update, place{})
	}
	if response.Complete && !s.isComplete {
		s.isComplete = true
		s.dropUnreported()
	}
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *watchState) update(update unary.WatchUpdate, at place) {
	name := s.names[update.Name]
	if name == nil {
		name = &watchedName{places: map[place]occupant{}, lastTokens: map[place]uint64{}}
		s.names[update.Name] = name
		s.queue(update.Name)
	}
	before, holder := name.places[at].holder, (*Holder)(update.Holder)
	if holder != nil {
		holder.Token, holder.Slot, holder.Shared = update.Token, update.Slot, at.isReader
		if update.Token < name.lastTokens[at] {
			// The server lags behind the previous one, or a PostgreSQL failover has lost commits.
			holder = before
		}
	}
	if !at.isReader && update.Token > name.lastTokens[at] {
		name.lastTokens[at] = update.Token
	}
	if holder == nil {
		delete(name.places, at)
	} else {
		name.places[at] = occupant{holder, s.call}
	}
	if !isSameHolder(before, holder) {
		s.queue(update.Name)
	}
}

// dropUnreported ends the leases that the initial state of the current call has omitted.
func (s *watchState) dropUnreported() {
	for text, name := range s.names {
		for at, o := range name.places {
			if o.call != s.call {
				delete(name.places, at)
				s.queue(text)
			}
		}
	}
}

func (s *watchState) queue(text string) {
	if name := s.names[text]; !name.isQueued {
		name.isQueued = true
		s.changed = append(s.changed, text)
	}
}

// next removes and returns the oldest change. It withholds a state that is only partly known.
func (s *watchState) next() (NameState, bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if !s.isComplete || len(s.changed) == 0 {
		return NameState{}, false
	}
	state := NameState{Name: s.changed[0]}
	s.changed = s.changed[1:]
	name := s.names[state.Name]
	name.isQueued = false
	for at, o := range name.places {
		switch holder := copyOf(o.holder); {
		case at.isPermit:
			state.Permits = append(state.Permits, *holder)
		case at.isReader:
			state.Readers = append(state.Readers, *holder)
		default:
			// The server reports the oldest reader of a read lock twice: as the name's holder, and as a reader.
			_, holder.Shared = name.places[place{isReader: true, number: holder.Token}]
			state.Holder = holder
		}
	}
	slices.SortFunc(state.Readers, func(a, b Holder) int { return cmp.Compare(a.Token, b.Token) })
	slices.SortFunc(state.Permits, func(a, b Holder) int { return cmp.Compare(*a.Slot, *b.Slot) })
	if len(name.places) == 0 && len(s.names) > maxRememberedNames {
		delete(s.names, state.Name)
	}
	return state, true
}

func isSameHolder(a, b *Holder) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Token == b.Token && a.Value == b.Value && a.ClientName == b.ClientName
}

func copyOf(holder *Holder) *Holder {
	if holder == nil {
		return nil
	}
	return new(*holder)
}
