package hls

import (
	"context"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/manifest"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/timeline"
)

// A Ladder presents several muxers as one stream with adaptive bit rate: one for each video rendition, and one for the
// audio and subtitles. Their fragments must be on one timeline. Each muxer cuts at its own keyframes, and all share the
// target durations, the dates, the discontinuities and the splices (rfc8216bis §6.2.4).
//
// Only an outage of all renditions is a discontinuity. A rendition that pauses alone gets gap segments.
//
// Get, Index, Members and Continuity are safe for concurrent use. No other two methods of the ladder and its muxers may
// be called concurrently, apart from those that serve requests.
type Ladder struct {
	opt         Options // Terms has the shared targets
	inherited   PlaylistContinuity
	members     atomic.Pointer[[]*Muxer]
	opened      chan struct{} // closed by Open
	isUnaligned atomic.Bool   // see SetAligned
	index       atomic.Pointer[renderedIndex]

	end           time.Duration // of the newest fragment
	discontinuity int64         // the sequence number of segments from resumedAt on
	resumedAt     time.Duration
	isResuming    bool // Resume has made the ladder, and it has had no fragment yet
	wasAligned    bool // Resume has made it from an aligned ladder
	clock         timeline.Mapper
}

// AudioMember is the name of the muxer with a ladder's audio and subtitles.
const AudioMember = "main-audio"

// NewLadder returns a ladder without muxers. It ignores the options Date, LiveEdge and SourceTime.
func NewLadder(o Options) *Ladder {
	l := &Ladder{opt: o, inherited: o.Terms, opened: make(chan struct{}), discontinuity: o.Terms.Breaks}
	l.opt.Date = nil
	l.opt.SourceTime = (*mp4.Fragment).PresentationTime
	l.members.Store(new([]*Muxer))
	return l
}

// A Cadence describes the video of a rendition.
type Cadence struct{ Frame, GOP time.Duration }

// ChooseTargets sets the target durations so that they suit all of the given renditions, unless they are inherited or
// already chosen.
func (l *Ladder) ChooseTargets(all []Cadence) {
	t := &l.opt.Terms
	if t.Part > 0 {
		return
	}
	for _, c := range all {
		// A player that switches loads a segment from its start, so no target is raised to fit two GOPs.
		t.Segment = max(t.Segment, targetSeconds(c.GOP))
		frames := evenPartFrames(l.opt.part(), c.Frame, segmentDuration(c.GOP))
		t.Part = max(t.Part, withJitter(time.Duration(frames)*c.Frame))
	}
}

// evenPartFrames is partFrames, but makes parts up to a third longer if none is then short. hls.js abandons a rendition
// only during the first of the parts that it loads in a row, so a short one hides a narrowed line for a whole segment.
// At 25 frames per second, the longest freeze after a drop from 8 to 1 Mbit/s goes from 1.5 s to 0.9 s on average.
func evenPartFrames(part, frame, segment time.Duration) int {
	least, of := partFrames(part, frame, segment), int((segment+frame/2)/frame)
	for n := least; time.Duration(n)*frame <= part*4/3+frame/10; n++ {
		if of%n == 0 {
			return n
		}
	}
	return least
}

// SetAligned says whether all renditions have the same keyframes. If not, Index points to the playlists without parts.
// hls.js switches by loading from the new rendition's last keyframe. With low latency, playback has often passed that,
// and Chromium then freezes until the next one. A longer PART-HOLD-BACK is worse: hls.js then leaves holes.
func (l *Ladder) SetAligned(isAligned bool) { l.isUnaligned.Store(!isAligned) }

// IsAligned returns the value of SetAligned, which is true at first. It is safe for concurrent use.
func (l *Ladder) IsAligned() bool { return !l.isUnaligned.Load() }

// Member returns the muxer with the given name, and adds it if necessary. The name must be unique among the keys of the
// stream's tracks, and have their form. bitRate is the least bandwidth to declare for a new muxer.
func (l *Ladder) Member(name string, bitRate int) *Muxer {
	all := *l.members.Load()
	if i := slices.IndexFunc(all, func(m *Muxer) bool { return m.name == name }); i >= 0 {
		return all[i]
	}
	m := New(l.opt)
	m.name, m.rates.muxed[0] = name, int64(bitRate)
	l.add(m)
	return m
}

func (l *Ladder) add(m *Muxer) {
	m.ladder, m.clock = l, &l.clock
	all := append(slices.Clone(*l.members.Load()), m)
	slices.SortStableFunc(all, func(a, b *Muxer) int { return strings.Compare(a.name, b.name) })
	l.members.Store(&all)
}

// Members returns the muxers that have a playlist, in the order of their names.
func (l *Ladder) Members() []*Muxer {
	return slices.DeleteFunc(slices.Clone(*l.members.Load()), func(m *Muxer) bool { return !m.HasPlaylist() })
}

// Open lets requests pass. Until then they wait, so that the first players learn of all renditions.
func (l *Ladder) Open() {
	if !l.IsOpen() {
		close(l.opened)
	}
}

// IsOpen reports whether Open or Close has been called.
func (l *Ladder) IsOpen() bool { return proxy.IsClosed(l.opened) }

// Wait is Members for a request. It waits for Open, and returns at least one muxer.
func (l *Ladder) Wait(ctx context.Context) ([]*Muxer, error) {
	if !l.IsOpen() {
		select {
		case <-l.opened:
		case <-time.After(startTimeout):
			return nil, ErrTimeout
		case <-ctx.Done():
			return nil, ErrTimeout
		}
	}
	if all := l.Members(); len(all) > 0 {
		return all, nil
	}
	return nil, ErrEnded
}

// Close closes all muxers.
func (l *Ladder) Close() {
	for _, m := range *l.members.Load() {
		m.Close()
	}
	l.Open()
}

// Continuity returns the state with which a successor must start.
func (l *Ladder) Continuity() PlaylistContinuity {
	all := l.Members()
	if len(all) == 0 {
		return l.inherited
	}
	c := all[0].Continuity()
	for _, m := range all[1:] {
		next := m.Continuity()
		c.Number, c.Breaks = max(c.Number, next.Number), max(c.Breaks, next.Breaks)
	}
	return c
}

// A renderedIndex is a multivariant playlist. It is valid until one of the muxers starts a segment.
type renderedIndex struct {
	name   string
	plains []*playlistCache // playlistSnapshot.plain of each muxer
	text   []byte
}

// Index is Muxer.Index. It leaves out the renditions that have failed, unless all have.
func (l *Ladder) Index(ctx context.Context, name string) (*Response, error) {
	all, err := l.Wait(ctx)
	if err != nil {
		return nil, err
	}
	if !l.IsAligned() {
		name = strings.Replace(name, LowLatencyPlaylist, StandardPlaylist, 1)
	}
	index := &renderedIndex{name: name}
	for _, m := range all {
		index.plains = append(index.plains, m.current.Load().plain)
	}
	if last := l.index.Load(); last != nil && last.name == name && slices.Equal(last.plains, index.plains) {
		index = last
	} else {
		index.text, err = multivariant(all, name)
	}
	if err != nil {
		return nil, err
	}
	l.index.Store(index)
	return &Response{Type: manifest.PlaylistType, Pieces: [][]byte{index.text}}, nil
}

// Get is Muxer.Get.
func (l *Ladder) Get(ctx context.Context, name string, query url.Values) (*Response, error) {
	all, err := l.Wait(ctx)
	if err != nil {
		return nil, err
	}
	if m := memberWith(all, name); m != nil {
		return m.Get(ctx, name, query)
	}
	return nil, ErrNotFound
}

// memberWith returns the muxer that has a file, or nil.
func memberWith(all []*Muxer, name string) *Muxer {
	k, isPlaylist := parsePlaylistName(name)
	for _, m := range all {
		if _, isOwn := m.ownKey(k); isPlaylist && isOwn || strings.HasPrefix(name, Prefix+m.id) {
			return m
		}
	}
	if isPlaylist && k.rendition != muxed && len(all) > 0 {
		return all[0].audioMember()
	}
	return nil
}

// Seal is Muxer.Seal. It returns a muxer that stands for the ladder in WriteTo, or nil if there has been no playlist.
func (l *Ladder) Seal() *Muxer {
	defer l.Open()
	for _, m := range *l.members.Load() {
		m.Seal()
	}
	if all := l.Members(); len(all) > 0 {
		return all[0]
	}
	return nil
}

// Resume is Muxer.Resume. All renditions continue after a discontinuity.
func (l *Ladder) Resume(o Options) (next *Ladder, start time.Duration) {
	o.Terms = l.Continuity()
	next = NewLadder(o)
	for _, m := range l.Members() {
		successor, end := m.Resume(next.opt)
		next.add(successor)
		if end >= start {
			start = end
			next.clock.Continue(successor.open().start, successor.open().dates)
		}
	}
	next.wasAligned = l.IsAligned()
	next.end, next.resumedAt, next.isResuming = start, start, true
	next.Open()
	return next, start
}

// observe takes note of fragments that a muxer is about to add.
func (l *Ladder) observe(from *Muxer, fs []*mp4.Fragment) {
	for _, f := range fs {
		hole := f.Begins - l.end
		isOutage := hole > from.TargetDuration() || from.isPaused && hole > cellLead
		if l.end > 0 && isOutage {
			l.resume(f.Begins)
		}
		l.end = max(l.end, f.Begins+f.Lasts)
		if from.name == AudioMember && len(f.Events) > 0 {
			l.shareSplices(f.Events)
		}
	}
	l.clock.Observe(l.end, time.Now())
	if l.isResuming {
		l.opt.resumed(false)
		l.clock.SkipLoss(l.opt.maxClockGap())
	}
	l.isResuming = false
}

// resume starts a discontinuity shortly before the given time, since the other renditions may resume a little earlier.
func (l *Ladder) resume(at time.Duration) {
	l.discontinuity, l.resumedAt = l.discontinuity+1, max(l.end, at-cellDuration)
}

func (l *Ladder) shareSplices(events []mp4.Event) {
	for _, m := range *l.members.Load() {
		for i := range events {
			if events[i].Codec == media.SCTE35 && m.name != AudioMember {
				m.splices.add(&events[i])
			}
		}
	}
}

// discontinuityAt returns the discontinuity sequence number of a segment that starts at the given time.
func (l *Ladder) discontinuityAt(start time.Duration) int64 {
	if start < l.resumedAt {
		return l.discontinuity - 1
	}
	return l.discontinuity
}

// firstNumber returns the media sequence number for a new muxer's first segment. A playlist that players are waiting
// for continues its own numbers, because hls.js stalls at a jump.
func (l *Ladder) firstNumber(name string, start time.Duration) int64 {
	next := l.opt.MemberNumbers[name]
	if next > 0 && !l.IsOpen() {
		return next
	}
	return max(l.numberAt(start), next)
}

// numberAt returns the number of another muxer's segment at the given time, if there is one, because some players match
// renditions by it.
func (l *Ladder) numberAt(start time.Duration) int64 {
	for _, m := range slices.Backward(l.Members()) {
		for _, g := range slices.Backward(m.segments) {
			if g.start <= start+cellLead {
				return g.number
			}
		}
		number := m.segments[0].number - int64((m.segments[0].start-start+cellLead)/m.TargetDuration())
		if l.opt.HasPlayers { // they know the lower numbers
			return max(number, l.opt.Terms.Number)
		}
		return number
	}
	if l.opt.HasPlayers {
		return l.opt.Terms.Number
	}
	return l.opt.Terms.Number + int64(maxStartDuration/cellDuration) // a later muxer may reach further back
}

// spliceSource returns the snapshot whose splices all playlists list: that of the first video rendition that delivers.
// Those of the others have other dates, unless their keyframes coincide. It returns nil after Close.
func (l *Ladder) spliceSource() *playlistSnapshot {
	var source *playlistSnapshot
	for _, m := range l.Members() {
		s := m.current.Load()
		if s.segments == nil {
			continue
		}
		if source = s; m.name != AudioMember && !s.open().isGap {
			break
		}
	}
	return source
}

// Ladder returns the ladder of which m is a member, or nil.
func (m *Muxer) Ladder() *Ladder { return m.ladder }

// Name returns the muxer's name in its ladder.
func (m *Muxer) Name() string { return m.name }

// HasPlaylist reports whether requests need not wait for the first segment.
func (m *Muxer) HasPlaylist() bool { return m.current.Load().segments != nil }
