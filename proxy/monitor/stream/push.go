package stream

import (
	"slices"
	"time"
)

// A PushConfig says which streams a push sends, and where to.
type PushConfig struct {
	Path          string `json:"path"` // canonical; it may end in "/*"
	URL           string `json:"url"`  // with the options of its protocol; it may contain a stream key
	Paused        bool   `json:"paused,omitempty"`
	PublishedOnly bool   `json:"published_only,omitempty"` // send only while an encoder delivers
}

// A PushState says what a push does with a stream.
type PushState string

// The states of a push.
const (
	PushPaused     PushState = "paused"
	PushWaiting    PushState = "waiting" // for an encoder, or for media
	PushStandby    PushState = "standby" // another edge sends, or the sender is not elected yet
	PushConnecting PushState = "connecting"
	PushSending    PushState = "sending"
	PushFailed     PushState = "failed" // lasts through retries
)

// A PushStatus describes how one stream is pushed.
type PushStatus struct {
	Path        string    `json:"path"`
	State       PushState `json:"state"`
	Since       time.Time `json:"since,omitzero"`
	Node        string    `json:"node,omitempty"` // the edge that sends, or tries to
	Bitrate     int64     `json:"out_bits_per_second"`
	Bytes       uint64    `json:"sent_bytes"`
	Failures    uint64    `json:"failures"`
	LastError   string    `json:"last_error,omitempty"` // stays after a recovery
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// Outranks reports whether the state of s matters more to an operator than that of o.
func (s PushStatus) Outranks(o PushStatus) bool { return s.rank() > o.rank() }

func (s PushStatus) rank() int {
	const senderWaits PushState = "sender waits" // this says more than the standby of the other edges
	if s.State == PushWaiting && s.Node != "" {
		s.State = senderWaits
	}
	order := []PushState{PushPaused, PushWaiting, PushStandby, senderWaits, PushConnecting, PushSending, PushFailed}
	return slices.Index(order, s.State)
}

// A Push describes a push without its stream key.
type Push struct {
	ID            string `json:"id"`
	Server        string `json:"server"` // the URL's scheme and host
	Paused        bool   `json:"paused"`
	PublishedOnly bool   `json:"published_only"`
	Editable      bool   `json:"editable"` // it was added through the admin API
	PushStatus           // its Path is that of the PushConfig; see Summarize

	Streams []PushStatus `json:"streams,omitempty"` // those that it sends, or is about to
}

// Summarize gives p the highest state of its streams, and adds their figures to its own.
func (p *Push) Summarize() {
	for _, s := range p.Streams {
		if s.Outranks(p.PushStatus) {
			p.State, p.Since, p.Node = s.State, s.Since, s.Node
		}
		if s.LastErrorAt.After(p.LastErrorAt) {
			p.LastError, p.LastErrorAt = s.LastError, s.LastErrorAt
		}
		p.Bitrate += s.Bitrate
		p.Bytes += s.Bytes
		p.Failures += s.Failures
	}
}
