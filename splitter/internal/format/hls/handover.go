package hls

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mp4"
)

// A stream moves to another muxer, usually in another process, in three steps: Seal, WriteTo and Read, and Resume. The
// successor keeps listing the segments under their names. With a Seam it continues the open segment, and players see an
// ordinary playlist update. A segment that ended at the move would not do: hls.js stalls at a short one, and Shaka
// cannot switch to one that starts within a GOP. Without a Seam, the successor goes on after a discontinuity.

// Seal ends the muxer after its last part. Unlike Close, it keeps the media: Get still returns files and the last
// playlists, but blocking requests fail with ErrEnded. The open segment stays open, unless Pause has completed it. Seal
// reports false if there has been no playlist.
func (m *Muxer) Seal() bool {
	if m.opt.IsRecorded && m.ladder == nil && len(m.startup) > 1 { // the broadcast is too short for a live playlist
		m.startWith(m.startup, len(m.startup)-1)
		m.Pause()
		m.publish()
	}
	m.isSealed = true
	if s := m.current.Load(); len(s.segments) < 2 {
		m.Close()
		return false
	} else if s.ended {
		return true
	}
	m.openState, m.pending = m.afterLastPart(), nil
	m.open().forgetPending()
	m.publish()
	return true
}

// afterLastPart returns the openState without the fragments that are in no part yet.
func (m *Muxer) afterLastPart() openState {
	s := m.openState
	for _, f := range slices.Backward(m.pending) {
		s.partDuration = f.Begins - m.open().end()
		s.frameCount--
		if f.Key {
			s.keyCount--
		}
	}
	return s
}

// forgetPending removes from an open segment what fragments outside its parts have added.
func (g *segment) forgetPending() {
	g.size = 0
	for _, p := range g.media() {
		g.size += int64(len(p))
	}
	if len(g.parts) == 0 {
		g.keySize = 0
	}
}

// ID returns the part of DASH file names that distinguishes them from those of muxers with other media.
func (m *Muxer) ID() string { return cmp.Or(m.tag, m.id) }

// Lineage identifies the muxer together with those that it continues.
func (m *Muxer) Lineage() string { return m.id }

// Served returns the highest PlaylistContinuity.Number of the playlists that the muxer or its ladder has returned
// before it was sealed.
func (m *Muxer) Served() (number int64) {
	for _, member := range m.withLadder() {
		number = max(number, member.served.Load())
	}
	return number
}

// Resume returns a successor of a sealed muxer or of a copy. Its first fragment must be a keyframe that begins at start
// or later. Options.Terms is ignored.
func (m *Muxer) Resume(o Options) (next *Muxer, start time.Duration) {
	next = New(o)
	next.inherit(m)
	next.clock.Continue(m.open().start, m.open().dates)
	next.isResuming, next.standby.compared = true, m.open().number
	next.publish()
	last := m.open()
	if len(last.parts) == 0 {
		last = &m.segments[len(m.segments)-2]
	}
	start = last.end()
	for i, t := range last.init.SplitTracks(last.media()...) { // audio may end later than video
		at, length := t.Span()
		start = max(start, rtp.Duration(at+length, last.init.Configs()[i].ClockRate))
	}
	return next, start
}

// completeInherited leaves a resumed muxer that cannot continue its open segment with an empty one.
func (m *Muxer) completeInherited() {
	m.partDuration, m.isPaused = 0, false
	if open := m.open(); len(open.parts) > 0 {
		m.startSegment(&mp4.Fragment{Head: open.init, Begins: open.end()}, false, false)
	}
}

// inherit takes the window of a sealed muxer or of a copy. The muxer of a copy may have gone on, so all further files
// get a new tag.
func (m *Muxer) inherit(from *Muxer) {
	m.id = from.id
	m.muxerState, m.openState = from.muxerState, from.openState
	m.segments, m.splices.Pending = slices.Clone(from.segments), slices.Clone(from.splices.Pending)
	m.cues.cues = slices.Clip(from.cues.cues)
	m.served.Store(from.served.Load())
	m.open().parts, m.open().derived = slices.Clip(m.open().parts), &segmentFormatCache{}
	if from.isCopy {
		m.tag = randomID()
	}
}

// nextInit returns the number of the init segment that follows one. It depends on the tag, since the names of MPEG-TS
// segments have room only for that number.
func (m *Muxer) nextInit(number int) int {
	skip, _ := strconv.ParseUint(m.tag[:min(len(m.tag), 5)], 16, 32) // 0 without a tag
	return number + 1 + int(skip)
}

// maxClockGap returns how much media may be lost in a handover before the DASH timeline gets a gap. Players stall at a
// gap, while a timeline that lags only shortens their buffer until the clock has caught up.
func (o *Options) maxClockGap() time.Duration {
	if o.IsRecorded {
		return 10 * time.Millisecond
	}
	return time.Second
}

// resumeAt starts the open segment of a successor with fragment f. Dates never go back, although f may repeat media.
func (m *Muxer) resumeAt(f *mp4.Fragment) {
	sealed, resumed := m.open().dates.Zero, m.clock.Estimate()
	m.clock.SkipLoss(m.opt.maxClockGap())
	m.completeInherited()
	last, open := m.segments[len(m.segments)-2], m.open()
	m.opt.resumed(false)
	open.discontinuities, open.initNumber = last.discontinuities+1, m.nextInit(last.initNumber)
	if bytes.Equal(f.Head.Bytes, last.init.Bytes) {
		open.initNumber = last.initNumber
		m.replaceInit(last.init, f.Head)
	}
	open.init, open.start, open.derived = f.Head, f.Begins, &segmentFormatCache{}
	m.place(open, nil, f)
	if m.opt.Date != nil {
		sealed, resumed = last.date, open.date
		open.date = sealed.Add(max(resumed.Sub(sealed), 0))
	}
	m.splices.resume(resumed.Sub(sealed))
	m.isResuming, m.lastKey = false, f.Begins-m.gops[0]
}

// replaceInit replaces an init segment with an equal one of a new packager.
func (m *Muxer) replaceInit(old, equal *mp4.InitSegment) {
	for i := range m.segments {
		if m.segments[i].init == old {
			m.segments[i].init = equal
		}
	}
}
