// Package event keeps a node's recent events, such as a stream going down.
//
// Receivers read the Log at their own pace, and no publisher waits for them. One that falls behind by more than
// Capacity events misses the oldest.
package event

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// A Type says what has happened.
type Type string

// The types of events.
const (
	StreamUp       Type = "stream.up"       // media arrives
	StreamDown     Type = "stream.down"     // the source has failed, or now fails for another reason
	StreamIdle     Type = "stream.idle"     // the stream is no longer pulled, or no longer known to fail
	StreamSwitched Type = "stream.switched" // media arrives from another origin than before
	OriginUp       Type = "origin.up"
	OriginDown     Type = "origin.down"

	AlertRaised  Type = "alert.raised" // a problem has appeared that has no type of its own
	AlertCleared Type = "alert.cleared"

	PublisherConnected    Type = "publisher.connected"
	PublisherDisconnected Type = "publisher.disconnected"

	PushUp   Type = "push.up"   // a push has begun to send
	PushDown Type = "push.down" // it has failed, and is retried
	PushIdle Type = "push.idle" // it no longer sends or fails at this edge

	TimeshiftGap      Type = "timeshift.gap"      // a slow, full or failing disk has interrupted a recording
	TimeshiftExported Type = "timeshift.exported" // a file of -timeshift.export is complete
)

// An Event is a change in the state of a stream, an origin, a publisher or a push. It contains no credentials.
type Event struct {
	ID             uint64    `json:"id"` // increases by one with each event of a process
	Type           Type      `json:"type"`
	Time           time.Time `json:"time"`
	Node           string    `json:"node,omitempty"`
	Path           string    `json:"path,omitempty"`
	Query          string    `json:"query,omitempty"`
	Origin         string    `json:"origin,omitempty"`
	PreviousOrigin string    `json:"previous_origin,omitempty"`
	Address        string    `json:"address,omitempty"` // of a publisher
	Push           string    `json:"push,omitempty"`    // the ID of a push
	Reason         string    `json:"reason,omitempty"`  // a stream.FailureReason
	Error          string    `json:"error,omitempty"`
	File           string    `json:"file,omitempty"`    // of an export
	Ladder         string    `json:"ladder,omitempty"`  // of which Path is a member
	Message        string    `json:"message,omitempty"` // of an alert
	Kind           string    `json:"kind,omitempty"`    // an alert.Kind
}

// Capacity is the number of events that a Log keeps.
const Capacity = 10_000

// A Log holds the most recent events. It is safe for concurrent use.
type Log struct {
	Node string // copied into each event; set it before the first one

	mu        sync.Mutex
	events    []Event // oldest first
	lastID    uint64
	changed   chan struct{}                // closed and replaced by Publish
	laddersOf func(member string) []string // may be nil
}

// NewLog returns an empty log. Its IDs start at the time in microseconds, so they also increase across restarts.
func NewLog() *Log {
	return &Log{lastID: uint64(time.Now().UnixMicro()), changed: make(chan struct{})}
}

// Publish sets the ID, time and node of e, and appends it. It does not block.
func (l *Log) Publish(e Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastID++
	e.ID, e.Time, e.Node = l.lastID, time.Now(), l.Node
	if l.laddersOf != nil {
		e.Ladder = cmp.Or(l.laddersOf(e.Path)...)
	}
	l.events = append(l.events[max(0, len(l.events)+1-Capacity):], e)
	close(l.changed)
	l.changed = make(chan struct{})
}

// SetLadders makes Publish fill in Event.Ladder. laddersOf must take no lock.
func (l *Log) SetLadders(laddersOf func(member string) []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.laddersOf = laddersOf
}

// Recent returns all events that the log still has, oldest first.
func (l *Log) Recent() []Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.events)
}

// A Reader returns the events of a Log in order. It belongs to one goroutine, and needs no closing.
type Reader struct {
	log    *Log
	lastID uint64
}

// NewReader returns a reader of the events that are published from now on.
func (l *Log) NewReader() *Reader {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &Reader{l, l.lastID}
}

// NewReaderAfter returns a reader of the events that follow the one with the given ID.
func (l *Log) NewReaderAfter(id uint64) *Reader { return &Reader{l, id} }

// Next waits for the next event, and fails only if ctx is done first. If the reader's position is no longer in the log,
// or never was, Next returns the oldest event; the gap in the IDs shows that.
func (r *Reader) Next(ctx context.Context) (Event, error) {
	for ctx.Err() == nil {
		e, changed := r.poll()
		if changed == nil {
			return e, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return Event{}, ctx.Err()
}

// LastID returns the ID of the event before the reader's position.
func (r *Reader) LastID() uint64 { return r.lastID }

// poll returns the next event, or else a channel that is closed when there is one.
func (r *Reader) poll() (Event, <-chan struct{}) {
	l := r.log
	l.mu.Lock()
	defer l.mu.Unlock()
	unread := int(min(l.lastID-r.lastID, uint64(len(l.events))))
	if unread == 0 {
		return Event{}, l.changed
	}
	e := l.events[len(l.events)-unread]
	r.lastID = e.ID
	return e, nil
}
