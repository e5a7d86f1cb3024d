// Package ladder packages the renditions of a stream for adaptive bit rate. It moves their frames to one timeline, and
// feeds an hls.Ladder with them.
//
//	feed 1 ──► video ──► muxer "video-1"
//	      └──► audio, subtitles, markers ──► muxer "main-audio"   (from another feed if that one fails)
//	feed 2 ──► video ──► muxer "video-2"
//
// Each rendition stays a feed of its own, with its own reconnects and backups. Further video tracks of one feed, as in
// multitrack RTMP, are renditions too.
//
// Lock order: remux.Stage.mu comes before timeline.mu and audioPackager.mu.
package ladder

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
	"weir/splitter/internal/output/remux"
)

const (
	// probeTimeout is how long the renditions that are ready wait for the others, before the targets are chosen.
	probeTimeout = 3 * time.Second
	// openTimeout is how long the first playlists then wait for a rendition that has no complete segment yet.
	openTimeout = 4 * time.Second
	// maxProgressStep is the most that a pause of all renditions adds to the progress.
	maxProgressStep = 200 * time.Millisecond
)

// Config configures a Packager.
type Config struct {
	Feed   *live.Feed
	Ladder *hls.Ladder
	Start  time.Duration // of a ladder that continues another: where its timeline goes on
	Cutoff time.Time     // frames that have arrived earlier are left out
	Output remux.Output  // is flushed when a rendition has new frames, and must then call Work
	Go     func(func())  // starts a goroutine, which ends soon after Close

	// IsStandIn makes the renditions start with what they have received from a packager that has just failed.
	IsStandIn bool
}

// A Packager packages one ladder. Its methods must not be called concurrently.
type Packager struct {
	Config
	ctx    context.Context
	cancel context.CancelFunc

	timeline   timeline
	renditions []*rendition
	audio      *audioPackager // nil until a rendition has audio

	listed *live.Ladder // from which renditions was made
	tracks int          // of the feed at that time

	// progress is a clock that runs only while some rendition delivers. It tells the failure of one rendition from an
	// outage of all.
	progress     time.Duration
	lastDelivery time.Time
	isPaused     bool          // see pauseInOutage
	end          time.Duration // of the newest video

	firstProbed, firstPlaylist time.Time
	hasTargets                 bool
}

// Has reports whether a feed has several renditions.
func Has(f *live.Feed) bool {
	return f.Ladder() != nil || len(videoTracks(remux.ElementaryStage(f))) > 1
}

// videoTracks returns the main video track of a stage, and its further renditions.
func videoTracks(s *remux.Stage) (some []media.Track) {
	all := s.Tracks()
	if main := media.Select(all, media.Video, media.Any); main != nil {
		some = append(some, *main)
	}
	for _, t := range all {
		if t.Kind == media.Video && t.Role == media.Alternate && t != some[0] {
			some = append(some, t)
		}
	}
	return some
}

// New returns a packager. Its first Work opens the renditions.
func New(c Config) *Packager {
	p := &Packager{Config: c, timeline: timeline{start: c.Start}, hasTargets: c.Start > 0 || c.IsStandIn}
	p.ctx, p.cancel = context.WithCancel(context.Background()) // canceled by Close
	return p
}

// history returns the constructor of a reader for a track that has or has not been packaged before.
func (p *Packager) history(hasStarted bool) func(*flow.Flow) flow.Reader {
	if p.IsStandIn && !hasStarted {
		return (*flow.Flow).NewReaderAcrossLoss
	}
	return (*flow.Flow).NewHistoryReader
}

// Close stops reading the renditions. It leaves the hls.Ladder open.
func (p *Packager) Close() {
	p.cancel()
	p.audio.detachSupplier()
	for _, r := range p.renditions {
		r.leave()
	}
}

// Work passes new fragments to the muxers, and follows renditions that start, fail and return.
func (p *Packager) Work(now time.Time) {
	p.updateList()
	for _, r := range p.renditions {
		r.follow(p)
	}
	p.startProbed(now)
	for _, r := range p.renditions {
		p.collect(r, now)
	}
	for _, r := range p.renditions {
		if r.muxer != nil && p.silenceOf(r) > r.failureTimeout() {
			r.muxer.FillGap(p.end)
		}
	}
	p.workAudio()
	p.pauseInOutage(now)
	p.Ladder.SetAligned(!slices.ContainsFunc(p.renditions, (*rendition).isUnaligned))
	if !p.Ladder.IsOpen() && p.isComplete(now) {
		p.Ladder.Open()
		p.reportAlignment()
	}
}

// pauseInOutage completes the open segments once all renditions have stopped. Their feeds may wait for a reconnect
// while that of the ladder is still up.
func (p *Packager) pauseInOutage(now time.Time) {
	mayDeliver := func(r *rendition) bool { return now.Sub(r.deliveredAt) < 2*r.maxFrameGap() }
	wasPaused := p.isPaused
	p.isPaused = !slices.ContainsFunc(p.renditions, mayDeliver)
	if p.isPaused && !wasPaused {
		p.Pause()
	}
}

// Pause completes the open segments with the last frames of renditions that have stopped.
func (p *Packager) Pause() {
	for _, r := range p.renditions {
		if r.clock != nil {
			r.finish()
		}
	}
	if a := p.audio; a != nil {
		a.padLostSource()
		a.muxer.Add(a.chain.take()...)
	}
	for _, m := range p.Ladder.Members() {
		m.Pause()
	}
}

// PauseVideo is like Pause for only the video of one feed, and returns the muxers of that.
func (p *Packager) PauseVideo(k live.StreamKey) (paused []*hls.Muxer) {
	for _, r := range p.renditions {
		if r.Key == k && r.clock != nil {
			r.finish()
			r.muxer.Pause()
			paused = append(paused, r.muxer)
		}
	}
	return paused
}

// updateList makes the renditions match the feed's ladder. One that is removed stays as one that has failed.
func (p *Packager) updateList() {
	l, tracks := p.Feed.Ladder(), len(p.Feed.Flow.Session().Media)
	if l == p.listed && tracks == p.tracks {
		return
	}
	p.listed, p.tracks = l, tracks
	var wanted []source
	if l == nil {
		for i := range videoTracks(remux.ElementaryStage(p.Feed)) {
			wanted = append(wanted, source{live.Rendition{Key: p.Feed.StreamKey}, i, true})
		}
	} else {
		for _, r := range l.Renditions {
			wanted = append(wanted, source{r, 0, l.HasOneClock})
		}
	}
	for _, r := range p.renditions {
		if !slices.ContainsFunc(wanted, r.source.is) {
			r.stopPull()
		}
	}
	for _, s := range wanted {
		p.want(s)
	}
}

// maxRenditions bounds those of a packager. Beyond it, a new one continues the playlist of one that has been removed.
// Their names have one digit, so that they sort.
const maxRenditions = live.MaxRenditions

// RenditionName returns the name of the muxer for the rendition with the given index.
func RenditionName(i int) string { return fmt.Sprint("video-", i+1) }

func (p *Packager) want(s source) {
	i := slices.IndexFunc(p.renditions, func(r *rendition) bool { return r.source.is(s) })
	if i < 0 && len(p.renditions) == maxRenditions {
		i = slices.IndexFunc(p.renditions, func(r *rendition) bool { return r.stop == nil })
		if i < 0 {
			p.Feed.Warn(fmt.Sprintf("the renditions after the first %d are left out", maxRenditions))
			return
		}
		old := p.renditions[i]
		old.follow(p) // leaves its feed
		p.renditions[i] = &rendition{source: s, name: old.name, muxer: old.muxer, lastProgress: old.lastProgress}
	}
	if i < 0 {
		i = len(p.renditions)
		r := &rendition{source: s, name: RenditionName(i), lastProgress: p.progress}
		r.deliveredAt = time.Now() // or else pauseInOutage would complete the open segments of a window
		p.renditions = append(p.renditions, r)
		if p.Start > 0 {
			r.muxer = p.Ladder.Member(r.name, 0)
		}
	}
	p.renditions[i].startPull(p)
}

// startProbed starts to package the renditions whose keyframes are known. The first ones wait briefly for the others.
func (p *Packager) startProbed(now time.Time) {
	var probed []*rendition
	for _, r := range p.renditions {
		if r.isProbed() {
			probed = append(probed, r)
		}
	}
	if probed == nil {
		return
	}
	if p.firstProbed.IsZero() {
		p.firstProbed = now
	}
	if !p.hasTargets && len(probed) < len(p.renditions) && now.Sub(p.firstProbed) < probeTimeout {
		return
	}
	var cadences []hls.Cadence
	for _, r := range probed {
		cadences = append(cadences, r.probe.cadence())
	}
	p.Ladder.ChooseTargets(cadences)
	p.hasTargets = true
	for _, r := range probed {
		r.start(p)
	}
	if p.Ladder.IsOpen() {
		p.reportAlignment()
	}
}

// collect passes a rendition's new fragments to its muxer.
func (p *Packager) collect(r *rendition, now time.Time) {
	fragments := r.chain.take()
	if fragments == nil || p.isRedundant(r) {
		return
	}
	r.muxer.Add(fragments...)
	last := fragments[len(fragments)-1]
	p.end = max(p.end, last.Begins+last.Lasts)
	p.progress += min(now.Sub(p.lastDelivery), maxProgressStep)
	p.lastDelivery, r.deliveredAt, r.lastProgress = now, now, p.progress
}

// isRedundant reports whether r only repeats another rendition that delivers. It then counts as failed.
func (p *Packager) isRedundant(r *rendition) bool {
	return r.track == 0 && p.Feed.IsSubstituted() && slices.ContainsFunc(p.renditions, func(o *rendition) bool {
		return o != r && o.clock != nil && time.Since(o.deliveredAt) < o.failureTimeout()
	})
}

// silenceOf returns for how long others have delivered, and r has not.
func (p *Packager) silenceOf(r *rendition) time.Duration { return p.progress - r.lastProgress }

// isComplete reports whether the first playlists may appear.
func (p *Packager) isComplete(now time.Time) bool {
	hasPlaylist := func(r *rendition) bool { return r.muxer != nil && r.muxer.HasPlaylist() }
	if !slices.ContainsFunc(p.renditions, hasPlaylist) {
		return false
	}
	if p.firstPlaylist.IsZero() {
		p.firstPlaylist = now
	}
	isAwaited := func(r *rendition) bool {
		isSilentTrack := r.track > 0 && r.probe != nil && r.probe.isEmpty() // startProbed has waited for it
		return r.stage.Load() != nil && !hasPlaylist(r) && !isSilentTrack && !p.isRedundant(r)
	}
	awaitsAudio := p.audio != nil && !p.audio.muxer.HasPlaylist()
	return !awaitsAudio && !slices.ContainsFunc(p.renditions, isAwaited) || now.Sub(p.firstPlaylist) > openTimeout
}

// reportAlignment warns of renditions whose keyframes are not those of the others.
func (p *Packager) reportAlignment() {
	i := slices.IndexFunc(p.renditions, func(r *rendition) bool { return r.clock != nil && r.clock.isAligned })
	for _, r := range p.renditions {
		if i >= 0 && r.isUnaligned() {
			first := p.renditions[i]
			p.Feed.Log.Info("the keyframes of two renditions do not coincide, so HLS has no low latency",
				zap.String("rendition", r.Key.Path), zap.Duration("gop", r.cadence.GOP),
				zap.String("other", first.Key.Path), zap.Duration("other_gop", first.cadence.GOP))
		}
	}
}

// Status describes the renditions.
func (p *Packager) Status() (all []live.RenditionStatus) {
	for _, r := range p.renditions {
		if r.stop == nil {
			continue
		}
		s := live.RenditionStatus{Path: r.Key.Path, Name: r.name, GOP: r.cadence.GOP, Height: r.height}
		if r.clock != nil {
			s.IsDelivering, s.IsAligned = p.silenceOf(r) <= r.failureTimeout(), r.clock.isAligned
			s.SharesClock = r.hasOneClock || r.clock.hasSibling
		}
		all = append(all, s)
	}
	return all
}
