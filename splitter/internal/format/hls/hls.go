// Package hls cuts the MP4 fragments of a live flow into parts and segments, and writes their playlists (RFC 8216, and
// rfc8216bis for low latency).
//
//	fragments ──► parts ──► segments ──► state ──► state ──► …   (immutable snapshots, which requests render)
//
// The package starts no goroutines and knows nothing of HTTP. The caller adds fragments, and requests may block until
// their part exists. Media is stored once for all playlists and viewers.
//
// If the fragments have an mp4.Program, each further audio track and each subtitle track gets a playlist over the same
// segments; see rendition.
//
// The first playlist appears when a segment is complete, because players start badly with less. Its target durations
// then hold for the life of the muxer, and of any successor that gets its PlaylistContinuity: players stop if a target
// changes or a sequence number goes back.
package hls

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"weir/proxy/sys/host"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/timeline"
)

// Options configure a Muxer.
type Options struct {
	// Part is the desired part duration. Shorter parts lower the latency and cost more requests.
	Part time.Duration // default 300ms
	// Window is the duration that a playlist covers. It lists at least seven segments, if they fit in MaxBytes.
	Window time.Duration
	// MaxBytes bounds the media that the muxer holds. At the bound, playlists list fewer segments than Window
	// requires. The default is 256 MiB, or 2 MiB per second of Window if that is more.
	MaxBytes int64
	// Query is appended to every URI in the playlists. It has no leading question mark.
	Query string
	// Date returns the capture time of a fragment, for EXT-X-PROGRAM-DATE-TIME. A jump is approached by half a percent
	// of each segment's duration, and no Segment is stretched. By default, dates say when the media has arrived.
	Date func(*mp4.Fragment) time.Time
	// LiveEdge returns the PTS of the stream's newest frame, and when that has arrived. By default, fragments count as
	// arriving when they are added.
	LiveEdge func() (pts time.Duration, arrived time.Time)
	// SourceTime returns a fragment's time by a clock that other muxers of the same frames share. They then cut their
	// segments at the same keyframes. The default is the time since the muxer's first fragment.
	SourceTime func(*mp4.Fragment) time.Duration
	// Terms is the PlaylistContinuity of the previous muxer for the same players, if there was one.
	Terms PlaylistContinuity
	// ShortStart lets the first playlist appear with one short segment. It is for flows that keep no more history, and
	// whose first viewer would otherwise always wait for a keyframe.
	ShortStart bool
	// HasPlayers says that players of another muxer wait for this one. The first playlist then appears with one segment,
	// and that of a ladder too starts with the number of Terms.
	HasPlayers bool
	// MemberNumbers replaces that number for the muxers of a ladder, by name.
	MemberNumbers map[string]int64
	// IsRecorded keeps every frame of the start, and the time of what a handover loses.
	IsRecorded bool
	// IsStandby makes a resumed muxer hold its fragments until Promote.
	IsStandby bool
	// Resumed, if not nil, is called when a resumed muxer knows whether it needs a discontinuity, and maybe again later.
	Resumed func(isSeamless bool)
	// Warn, if not nil, gets a message when a playlist leaves out a track.
	Warn func(string)
}

func (o *Options) part() time.Duration { return cmp.Or(o.Part, 300*time.Millisecond) }

func (o *Options) resumed(isSeamless bool) {
	if o.Resumed != nil {
		o.Resumed(isSeamless)
	}
}

// A Muxer produces the live HLS of one flow. Add, Seal and Close must not be called concurrently. All other methods are
// safe for concurrent use.
type Muxer struct {
	opt Options
	id  string // random, or inherited by Resume; makes file names unique
	muxerState
	openState

	ladder   *Ladder       // nil unless the muxer is in one
	needsKey bool          // a muxer in a ladder drops fragments until a keyframe
	overlap  time.Duration // how far the open segment's overlaps have moved End past its last fragment

	startup    []*mp4.Fragment // fragments held until there are enough for a playlist
	isResuming bool            // Resume has made the muxer, and it has had no keyframe yet
	isSeamless bool            // see Continue
	videoSeam  videoSeam       // from Continue until there is a new frame
	audioSeam  *audioSeam      // from Continue until there is new audio
	isSealed   bool
	isCopy     bool // see ReadCopy
	isPaused   bool // the open segment is a placeholder; see Pause
	standby    standby
	oldest     *int64 // see wireMuxer.Oldest

	stragglers []*mp4.Fragment // see dropStragglers

	segments []segment // the last one is still open
	pending  []*mp4.Fragment
	lastCell int64            // grid cell of the last keyframe; see cellOf
	cellEnd  time.Duration    // of that cell
	clock    *timeline.Mapper // shared in a ladder

	current atomic.Pointer[playlistSnapshot]
	served  atomic.Int64 // see Served
}

// openState is what a muxer knows of its open segment, besides the parts.
type openState struct {
	partDuration time.Duration // of the open part
	lastKey      time.Duration // start of the last keyframe
	frameCount   int
	keyCount     int
}

// muxerState is what Resume copies, besides the segments.
type muxerState struct {
	name           string // in its ladder
	tag            string // in the names of new segments and parts; empty until a muxer has continued a copy
	continuity     PlaylistContinuity
	listed         int              // number of complete segments in the playlist
	partCount      int              // parts so far
	gops           [2]time.Duration // durations of the last two GOPs
	framesPerPart  int              // how many frames fit in a part
	expectedFrames int              // in the open segment; see predictFrames
	rates          rates
	cues           cueList
	splices        spliceState
}

// New returns an empty muxer.
func New(o Options) *Muxer {
	o.Part = o.part()
	o.MaxBytes = cmp.Or(o.MaxBytes, max(host.Budget(256<<20), int64(o.Window/time.Second)*(2<<20)))
	m := &Muxer{opt: o, muxerState: muxerState{continuity: o.Terms}, id: randomID()}
	m.clock = &timeline.Mapper{KeepsRate: o.Date != nil}
	m.current.Store(&playlistSnapshot{next: make(chan struct{})})
	return m
}

func randomID() string {
	var b [4]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// Add adds fragments that arrived together, and publishes new playlists if they complete a part. The first call may
// pass the flow's history. After Continue, Add modifies the fragments at the seam.
func (m *Muxer) Add(fs ...*mp4.Fragment) {
	if m.opt.IsStandby {
		m.hold(fs)
		return
	}
	if m.opt.SourceTime == nil && len(fs) > 0 {
		first := fs[0].Begins
		m.opt.SourceTime = func(f *mp4.Fragment) time.Duration { return f.Begins - first }
	}
	m.joinAudio(fs)
	if m.isSeamless {
		fs = m.crossSeam(fs)
	}
	if m.isPaused && m.ladder != nil {
		fs = m.dropStragglers(fs)
	}
	if len(fs) == 0 || m.isSealed {
		return
	}
	for _, f := range fs {
		m.addEvents(f.Events)
	}
	m.observe(fs)
	switch {
	case m.segments == nil:
		m.maybeStart(fs)
	case m.ladder != nil:
		for _, f := range fs {
			m.addToMember(f)
		}
	default:
		for _, f := range fs {
			if m.isResuming && f.Key {
				m.resumeAt(f)
			}
			if !m.isResuming {
				m.addFragment(f, false)
			}
		}
	}
	if int64(m.partCount) > m.current.Load().partCount() {
		m.publish()
	}
}

// addEvents takes cues and splice commands, which may be for any time. ID3 tags stay with their fragment.
func (m *Muxer) addEvents(events []mp4.Event) {
	for i := range events {
		switch events[i].Codec {
		case media.WebVTT:
			m.cues.add(events[i])
		case media.SCTE35:
			m.splices.add(&events[i])
		}
	}
}

// Close wakes all blocked requests and releases the media.
func (m *Muxer) Close() {
	old := m.current.Swap(&playlistSnapshot{ended: true})
	if !old.ended {
		close(old.next)
	}
	m.startup, m.segments, m.pending = nil, nil, nil
}

// Errors of blocking requests. ErrEnded means that the muxer was closed, and ErrTimeout that the media did not arrive
// in time.
var (
	ErrEnded   = errors.New("the stream has ended")
	ErrTimeout = errors.New("timed out waiting for new media")
)

// startTimeout is how long a request waits for the first playlist.
const startTimeout = 25 * time.Second

// wait returns the first playlist snapshot for which ready is true, waiting at most limit.
func (m *Muxer) wait(
	ctx context.Context, limit time.Duration, ready func(*playlistSnapshot) bool,
) (*playlistSnapshot, error) {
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

// waitReady returns the current playlist snapshot, waiting for the first one if necessary.
func (m *Muxer) waitReady(ctx context.Context) (*playlistSnapshot, error) {
	return m.wait(ctx, startTimeout, func(*playlistSnapshot) bool { return true })
}
