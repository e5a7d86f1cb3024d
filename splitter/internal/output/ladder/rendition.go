package ladder

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/remux"
)

// A source says where a rendition comes from.
type source struct {
	live.Rendition
	track       int // among the feed's videoTracks
	hasOneClock bool
}

func (s source) is(o source) bool { return s.Key == o.Key && s.track == o.track }

// A rendition is first probed, and then packaged. It starts over whenever its feed or that feed's stage is replaced,
// and when its clock is lost.
type rendition struct {
	source
	name  string
	stage atomic.Pointer[remux.Stage] // of its feed; nil while that cannot be opened
	stop  context.CancelFunc          // ends the pull; nil while there is none

	member *remux.Member // nil while it has no stage
	detach func()        // the probe or the packager; may be nil
	probe  *probe        // nil unless it is being probed
	clock  *renditionClock
	chain  fragmentChain
	muxer  *hls.Muxer // nil until it has started once

	cadence      hls.Cadence
	height       int
	bitRate      int           // as its source declares it
	lacksAudio   bool          // that could be the ladder's
	lastProgress time.Duration // Packager.progress at its last fragment
	deliveredAt  time.Time     // of that fragment, or of its start
}

// pullInterval is how soon a rendition's feed is opened again after a failure. That of an MPEG-TS is opened this often
// anyway, which restarts its demuxer if the tracks have changed.
const pullInterval = live.DefaultJoinGrace / 4

func (r *rendition) startPull(p *Packager) {
	if r.stop != nil {
		return
	}
	ctx, stop := context.WithCancel(p.ctx)
	r.stop = stop
	if r.Key == p.Feed.StreamKey {
		r.stage.Store(remux.ElementaryStage(p.Feed))
	}
	p.Go(func() {
		defer proxy.Recover(p.Feed.Log, proxy.ScopePackager, nil)
		for ; ctx.Err() == nil; proxy.Sleep(ctx, pullInterval) {
			r.pull(ctx, p)
		}
	})
}

// pull opens the rendition's feed, and keeps it alive for as long as its stage cannot change.
func (r *rendition) pull(ctx context.Context, p *Packager) {
	var stage *remux.Stage
	f, err := p.Feed.OpenRendition(ctx, r.Rendition) // the registry logs a failure
	if err == nil {
		f.WaitElementary(ctx)
		stage = remux.ElementaryStage(f)
	}
	if r.stage.Swap(stage) != stage && ctx.Err() == nil {
		p.Output.Flush(nil)
	}
	if err == nil && f != p.Feed && !f.IsTS() {
		f.HoldRendition(ctx)
	}
}

func (r *rendition) stopPull() {
	if r.stop != nil {
		r.stop()
		r.stop = nil
	}
}

// follow joins the current stage of the rendition's feed, and starts to probe it.
func (r *rendition) follow(p *Packager) {
	var stage *remux.Stage
	if r.stop != nil {
		stage = r.stage.Load()
	}
	isLost := r.clock != nil && r.clock.isLost.Load()
	if r.member != nil && r.member.Stage == stage && !isLost {
		return
	}
	if p.audio != nil && p.audio.supplier == r {
		p.audio.detachSupplier()
	}
	lost := r.clock
	r.leave()
	if stage == nil {
		return
	}
	r.member = stage.Join(p.Output)
	tracks := videoTracks(stage)
	if r.track >= len(tracks) {
		return
	}
	if _, err := mp4.NewPackager(tracks[r.track : r.track+1]); err != nil {
		p.Feed.Warn("the rendition " + r.Key.Path + " is left out: it has " + err.Error())
		return
	}
	r.bitRate = tracks[r.track].BitRate
	r.probe = &probe{track: tracks[r.track], flow: stage.Flow, seam: r.muxer.Seam(tracks[r.track]), lost: lost}
	r.detach = r.member.Attach(r.probe, p.history(r.muxer != nil))
}

func (r *rendition) leave() {
	if r.detach != nil {
		r.detach()
	}
	if r.member != nil {
		r.member.Leave()
	}
	r.member, r.detach, r.probe, r.clock = nil, nil, nil, nil
	r.chain, r.lacksAudio = fragmentChain{}, false
}

func (r *rendition) isProbed() bool { return r.probe != nil && r.probe.isComplete() }

func (r *rendition) isUnaligned() bool { return r.clock != nil && !r.clock.isAligned }

// start replaces the probe with a packager, which starts in the feed's history.
func (r *rendition) start(p *Packager) {
	defer p.Feed.UseTracks(r.probe.Tracks())() // so that a source does not stop fetching it meanwhile
	r.detach()
	probe, history := r.probe, p.history(r.muxer != nil)
	r.probe, r.cadence, r.height, r.lastProgress = nil, probe.cadence(), probe.height, p.progress
	r.deliveredAt = time.Now()
	r.clock = p.timeline.join(probe, r.hasOneClock, p.findSibling(r))
	r.muxer = p.Ladder.Member(r.name, 0)
	if probe.seam.IsFound && p.timeline.isSeamless {
		r.muxer.Continue()
	}
	if slices.ContainsFunc(p.renditions, func(o *rendition) bool { return o != r && o.bitRate == r.bitRate }) {
		probe.track.BitRate = 0 // a placeholder, by which players could not choose
	}
	packager, _ := mp4.NewProgramPackager([]media.Track{probe.track}) // follow has tried the track
	packager.ReuseFragments()
	r.chain = fragmentChain{packager.Newest()}
	sink := &videoSink{packager: packager, clock: r.clock, cutoff: remux.Cutoff{Flow: probe.flow, Time: p.Cutoff}}
	r.detach = r.member.Attach(sink, history)
}

// finish passes the last frames of a rendition that has stopped to its muxer.
func (r *rendition) finish() {
	r.member.Finish()
	r.muxer.Add(r.chain.take()...)
}

// failureTimeout is how long the rendition may deliver nothing while others do.
func (r *rendition) failureTimeout() time.Duration {
	const whileStarting = 5 * time.Second
	if r.cadence.Frame == 0 { // it continues the playlist of another process
		return whileStarting
	}
	return r.maxFrameGap()
}

// maxFrameGap is how long a rendition that delivers may go without a frame.
func (r *rendition) maxFrameGap() time.Duration { return max(time.Second, 3*r.cadence.Frame) }

// A fragmentChain is a position in the output of a packager. The zero value has no fragments.
type fragmentChain struct{ last *mp4.Fragment }

// take returns the fragments after the position, and moves past them.
func (c *fragmentChain) take() (all []*mp4.Fragment) {
	if c.last == nil {
		return nil
	}
	for f := c.last.After(); f != nil; f = f.After() {
		all, c.last = append(all, f), f
	}
	return all
}

// A videoSink moves video to the ladder's timeline.
type videoSink struct {
	media.PlainSink
	packager   *mp4.Packager
	clock      *renditionClock
	cutoff     remux.Cutoff
	hasStarted bool
}

// canStart reports whether a rendition can start with f. The compressed timestamps of a flow.StartInstant are not those
// of the other renditions, and would double the frame rate and the bandwidth that are measured.
func canStart(f *media.Frame) bool { return f.IsKey && f.Duration >= time.Millisecond }

func (s *videoSink) Tracks() []media.Track { return s.packager.Tracks() }

func (s *videoSink) WriteFrame(f *media.Frame) {
	s.clock.checkGap(f)
	if s.cutoff.Drops(f.PTS, f.Duration) {
		if canStart(f) && !s.clock.isLost.Load() {
			s.clock.synchronize(f) // or else the next rendition would start a timeline of its own
		}
		return
	}
	s.hasStarted = s.hasStarted || canStart(f)
	if !s.hasStarted || s.clock.isLost.Load() {
		return
	}
	if f.IsKey {
		s.clock.synchronize(f)
	}
	moved := s.clock.move(f)
	moved.IsAfterGap = false // the muxer sees the gap, and knows whether the other renditions have it too
	s.packager.WriteFrame(&moved)
}

// A probe measures the keyframes of a rendition, without keeping its frames.
type probe struct {
	media.PlainSink
	track media.Track
	flow  *flow.Flow
	lost  *renditionClock // the rendition's previous one; may be nil

	mu         sync.Mutex
	keys       [2]time.Duration // the PTS of the last two keyframes, oldest first
	gop        time.Duration    // the longest
	first, end time.Duration    // DTS
	frames     int
	height     int
	seam       hls.Seam
}

// maxProbe is how long a probe waits for a second keyframe.
const maxProbe = 10 * time.Second

func (p *probe) Tracks() []media.Track { return []media.Track{p.track} }

func (p *probe) WriteFrame(f *media.Frame) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.seam.WriteFrame(f)
	if p.frames == 0 && !canStart(f) {
		return
	}
	if p.frames == 0 || f.IsAfterGap {
		p.first, p.frames, p.keys, p.gop = f.DTS, 0, [2]time.Duration{f.PTS, f.PTS}, 0
	}
	p.frames, p.end, p.height = p.frames+1, f.DTS+f.Duration, f.Video.Height
	if f.IsKey {
		p.keys = [2]time.Duration{p.keys[1], f.PTS}
		p.gop = max(p.gop, p.keys[1]-p.keys[0])
	}
}

// previousKey returns the PTS of the keyframe before the last. A probe that has found its seam may have had only one,
// which cannot show whether renditions are aligned.
func (p *probe) previousKey() time.Duration {
	if p.gop == 0 && p.seam.IsFound {
		return p.keys[1] - p.seam.GOP
	}
	return p.keys[0]
}

func (p *probe) wasAligned() bool { return p.lost != nil && p.lost.isAligned }

func (p *probe) isEmpty() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.frames == 0
}

func (p *probe) isComplete() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	isContinued := p.seam.IsFound && p.frames > 0 // the seam has the GOP
	return p.gop > 0 || isContinued || p.end-p.first > maxProbe
}

func (p *probe) cadence() hls.Cadence {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := hls.Cadence{Frame: max((p.end-p.first)/time.Duration(p.frames), time.Millisecond), GOP: p.gop}
	if p.seam.IsFound { // the probe may have seen only a GOP that a switch has cut short
		c.GOP = max(c.GOP, min(p.seam.GOP, maxProbe))
	}
	if c.GOP == 0 {
		c.GOP = maxProbe
	}
	return c
}
