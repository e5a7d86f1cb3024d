package remux

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/output/diagnose"
)

// A Stage converts the packets of one flow to frames, once for all its packagers. It is the flow's only receiver on
// their behalf, so one worker runs them all while each frame is still in its cache.
//
// The stage keeps no frames. A new packager starts in the ring's GOP cache or history with a reader of its own, which
// is merged into the oldest one as soon as both return the same frames.
//
// Lock order: an output's lock comes before Stage.mu.
type Stage struct {
	Flow *flow.Flow
	Feed *live.Feed

	mu      sync.Mutex
	readers []*stageReader
	members atomic.Pointer[[]*Member] // replaced with mu held, never modified
	stop    func()                    // nil while there are no members
}

// A stageReader is a frame reader with its position in the ring.
type stageReader struct {
	*frames.Reader
	packets flow.Reader
	offered *sdp.Session // the flow's tracks when they were last offered to the sinks
}

// Tracks returns the tracks that the flow has now.
func (s *Stage) Tracks() []media.Track { return media.Tracks(s.Flow.Session().Media) }

// feedStages holds the stages of a feed.
type feedStages struct {
	mu           sync.Mutex
	own, demuxed *Stage
}

// Close implements live.Output. A stage stops when its last member has left.
func (*feedStages) Close(context.Context) {}

var stages = live.OutputKind[*feedStages]{New: func(*live.Feed) *feedStages { return &feedStages{} }}

// ElementaryStage returns the stage of Feed.Elementary.
func ElementaryStage(f *live.Feed) *Stage {
	src, _ := f.Elementary()
	return stageOf(f, src)
}

func stageOf(f *live.Feed, src *flow.Flow) *Stage {
	all := stages.Of(f)
	all.mu.Lock()
	defer all.mu.Unlock()
	s := &all.demuxed
	if src == f.Flow {
		s = &all.own
	}
	if *s == nil || (*s).Flow != src {
		*s = &Stage{Flow: src, Feed: f}
		(*s).members.Store(new([]*Member))
	}
	return *s
}

// An Output is flushed after the stage has converted new packets, and aborted after a panic.
type Output interface {
	flow.Receiver
	flow.AbortableReceiver
}

// Join adds an output to the stage, until it calls Leave.
func (s *Stage) Join(out Output) *Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stop == nil {
		leave, unwatch := s.Flow.Join(s), diagnose.MonitorOf(s.Feed).Watch(s)
		s.stop = func() { leave(); unwatch() }
	}
	m := &Member{Stage: s, output: out}
	s.setMembers(append(slices.Clip(*s.members.Load()), m))
	return m
}

// Flush implements flow.Receiver.
func (s *Stage) Flush(b flow.DatagramBatch) (more bool) {
	members, more := s.work()
	for _, m := range members {
		m.flushOutput(b)
	}
	return more
}

// IsIdle implements flow.IdleReceiver.
func (s *Stage) IsIdle() bool {
	return !slices.ContainsFunc(*s.members.Load(), func(m *Member) bool { return !flow.IsIdle(m.output) })
}

func (s *Stage) work() (members []*Member, more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		if now := s.Flow.Session(); now != r.offered {
			r.offered = now
			r.Offer(s.Tracks())
		}
		r.packets.CatchUp()
		more = r.Work(live.WorkQuantum) || more
	}
	if n := len(s.readers); n > 1 {
		s.readers = s.readers[:1+len(slices.DeleteFunc(s.readers[1:], s.readers[0].absorb))]
	}
	return *s.members.Load(), more
}

// absorb merges o into r if both are at the live edge and agree, and reports whether it did.
func (r *stageReader) absorb(o *stageReader) bool {
	hasPositions := r.packets.Ready() && o.packets.Ready()
	if !hasPositions || r.packets.More() || o.packets.More() || !r.Merge(o.Reader) {
		return false
	}
	o.packets.Stop()
	return true
}

// Abort implements flow.AbortableReceiver. A panic in a depacketizer ends all outputs.
func (s *Stage) Abort(cause error) {
	s.mu.Lock()
	members := *s.members.Load()
	s.readers = nil
	s.setMembers(nil)
	s.mu.Unlock()
	for _, m := range members {
		m.output.Abort(cause)
	}
}

// setMembers replaces the members, and stops the stage if there are none. s.mu must be held.
func (s *Stage) setMembers(members []*Member) {
	s.members.Store(&members)
	if len(members) == 0 && s.stop != nil {
		s.stop()
		s.stop = nil
	}
}

// TrackErrors implements diagnose.TrackErrorReporter.
func (s *Stage) TrackErrors() (errs []error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		errs = append(errs, r.Errors()...)
	}
	return errs
}

// A Member is an output in a stage. A panic in the output or its packager aborts only that output.
type Member struct {
	Stage   *Stage
	output  Output
	failure atomic.Pointer[error]
}

// Attach passes frames to a packager until detach has returned. It starts where newReader does, and has passed all
// published frames when it returns.
func (m *Member) Attach(packager frames.Sink, newReader func(*flow.Flow) flow.Reader) (detach func()) {
	s, sink := m.Stage, &guardedSink{Sink: packager, member: m}
	sink.take(packager.Tracks())
	r := &stageReader{packets: newReader(s.Flow)}
	r.packets.Borrow()
	r.Reader = frames.NewReader(&r.packets, sink)
	for r.Work(live.WorkQuantum) {
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Work(live.WorkQuantum) // what the last Flush has passed to the others
	s.readers = append(s.readers, r)
	release := s.Feed.UseTracks(sink.tracks)
	return func() {
		release()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.readers = slices.DeleteFunc(s.readers, func(r *stageReader) bool { return !r.Remove(sink) })
		for _, in := range sink.derived {
			in.Close()
		}
		sink.derived = nil
	}
}

// Finish passes the rest of a feed that has stopped to the member's packagers. See frames.Reader.Finish.
func (m *Member) Finish() {
	s := m.Stage
	s.Feed.FinishDemuxing()
	for more := true; more; {
		_, more = s.work()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		r.Finish(func(sink frames.Sink) bool { return sink.(*guardedSink).member == m })
	}
}

// Leave removes the output from the stage. It may still be flushed once.
func (m *Member) Leave() {
	s := m.Stage
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setMembers(slices.DeleteFunc(slices.Clone(*s.members.Load()), func(o *Member) bool { return o == m }))
}

func (m *Member) fail(cause error) { m.failure.Store(&cause) }

func (m *Member) flushOutput(b flow.DatagramBatch) {
	defer proxy.Recover(m.Stage.Feed.Log, proxy.ScopeFanout, m.output.Abort)
	if cause := m.failure.Swap(nil); cause != nil {
		m.output.Abort(*cause)
		return
	}
	m.output.Flush(b)
}

// A guardedSink turns a panic in a packager into the failure of its member, and supplies its derived tracks.
type guardedSink struct {
	frames.Sink
	member  *Member
	tracks  []media.Track // that it takes from the flow
	derived []*derivedInput
	lastDTS *time.Duration // of the video frame from Member.Finish, which the packager must not get twice; may be nil
}

func (g *guardedSink) Tracks() []media.Track { return g.tracks }

func (g *guardedSink) WriteFrame(f *media.Frame) {
	defer proxy.Recover(g.member.Stage.Feed.Log, proxy.ScopeFanout, g.member.fail)
	isRepeated := g.lastDTS != nil && f.Video != nil && f.DTS == *g.lastDTS
	if isRepeated || g.member.failure.Load() != nil {
		return
	}
	if f.IsLast {
		g.lastDTS = new(f.DTS)
	}
	if g.writeDerived(f) {
		g.Sink.WriteFrame(f)
	}
}

func (g *guardedSink) AddTracks(all []media.Track) []media.Track {
	return g.take(g.Sink.AddTracks(WithAAC(g.member.Stage.Feed, all)))
}

func (g *guardedSink) FlushFrames() {
	for _, in := range g.derived {
		in.Update() // or it would hold on to the ring while the original is silent
	}
	g.Sink.FlushFrames()
}
