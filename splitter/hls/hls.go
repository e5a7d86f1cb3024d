// Package hls cuts a live flow into parts and segments, and lists them (RFC 8216, and its second edition for low latency).
//
//	fragments ──► parts ──► segments ──► state ──► state ──► …   (each is whole and never changes: players take no lock)
//
// It knows nothing of HTTP, sessions or rights, and starts no goroutine. Whoever packages the flow hands over its
// fragments; requests may wait for what they ask for. The media is kept once, whatever lists it and however many watch.
//
// A playlist begins when there is a complete segment, for players do badly with less. What it promises then holds for
// the life of the muxer, and of those that follow it with the same Terms: players stop when a target changes or a number goes back.
package hls

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"weir/splitter/mp4"
)

// Options are what a muxer is to do.
type Options struct {
	// Part is how long a part is to be. Less brings players nearer to the live edge, and costs more requests.
	Part time.Duration // default 300ms
	// Window is how far back a playlist goes; it has seven segments at least.
	Window time.Duration
	// MaxBytes bounds the media that the muxer holds. At the bound, playlists list fewer segments than Window asks
	// for. The default is 256 MiB, or 2 MiB per second of Window if that is more.
	MaxBytes int64
	// Query is added to all that playlists name, with no question mark.
	Query string
	// Date tells when a fragment was taken.
	Date func(*mp4.Fragment) time.Time
	// Terms are those of the muxer before, if there was one for the same players.
	Terms Continuity
}

// A Muxer makes the playlists of one flow. Add and Close are for one goroutine at a time, all else for any.
type Muxer struct {
	opt        Options
	continuity Continuity
	id         string // in names: those of two muxers differ

	startup []*mp4.Fragment // before there is enough to begin with
	date    time.Time       // of the time 0 of the flow

	segments       []segment // the last one is open
	listed         int       // number of complete segments in the playlist
	pending        []*mp4.Fragment
	partDuration   time.Duration // total of gathered
	partCount      int           // so far
	lastKey        time.Duration // when the last key frame began
	framesPerPart  int           // pictures that a part has room for
	frameCount     int           // pictures of the open segment
	expectedFrames int           // pictures that it will have, if it ends as the last one did
	clock          wallClock

	current atomic.Pointer[state]
}

// New makes a muxer that has nothing yet.
func New(o Options) *Muxer {
	var b [4]byte
	rand.Read(b[:]) //nolint:errcheck // never fails
	o.Part = cmp.Or(o.Part, 300*time.Millisecond)
	o.MaxBytes = cmp.Or(o.MaxBytes, max(256<<20, int64(o.Window/time.Second)*(2<<20)))
	m := &Muxer{opt: o, continuity: o.Terms, id: hex.EncodeToString(b[:])}
	m.current.Store(&state{next: make(chan struct{})})
	return m
}

// Add takes fragments that have come together. The first ones are the past: what comes after them is live.
func (m *Muxer) Add(fs ...*mp4.Fragment) {
	if len(fs) == 0 {
		return
	}
	before, last := m.partCount, fs[len(fs)-1]
	m.clock.note(time.Now().Add(-last.Begins - last.Lasts))
	if m.segments != nil {
		for _, f := range fs {
			m.addFragment(f, false)
		}
	} else if !m.maybeStart(fs) {
		return
	}
	if m.partCount > before {
		m.publish()
	}
}

// Close ends all waiting, and lets go of the media.
func (m *Muxer) Close() {
	old := m.current.Swap(&state{ended: true})
	if old.next != nil {
		close(old.next)
	}
	m.startup, m.segments, m.pending = nil, nil, nil
}

// ErrOver says that the flow has ended, ErrLate that what was asked for has not come in time.
var (
	ErrEnded   = errors.New("the stream has ended")
	ErrTimeout = errors.New("nothing new has come")
)

// patience is how long a request waits for the first playlist.
const startTimeout = 25 * time.Second

// wait returns the first state that will do.
func (m *Muxer) wait(ctx context.Context, limit time.Duration, ready func(*state) bool) (*state, error) {
	s := m.current.Load()
	if s.segments != nil && ready(s) {
		return s, nil
	}
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for ; !s.ended; s = m.current.Load() {
		if s.segments != nil && ready(s) {
			return s, nil
		}
		select {
		case <-s.next:
		case <-timeout.C:
			return nil, ErrTimeout
		case <-ctx.Done():
			return nil, ErrTimeout
		}
	}
	return nil, ErrEnded
}

// first is the state that there is, or the first one.
func (m *Muxer) waitReady(ctx context.Context) (*state, error) {
	return m.wait(ctx, startTimeout, func(*state) bool { return true })
}
