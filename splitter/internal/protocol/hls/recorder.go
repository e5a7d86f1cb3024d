package hls

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/live"
	"weir/splitter/internal/timeshift"
)

// A time-shifted stream is recorded from its live segments, by the edge that packages it. The recording therefore
// moves with the handover of those.

// recordInterval is how often the feeds are matched with the time-shift rules. The muxers' windows cover the delay.
const recordInterval = 500 * time.Millisecond

// recordDelay is how long a feed is up before it is packaged for recording. A sealed muxer ends with its last complete
// part, and the feed's history must reach back to that. Without video, there is no GOP cache to provide it.
const recordDelay = 750 * time.Millisecond

// A recorder records the muxers of one local backend.
type recorder struct {
	*timeshift.Recording
	ctx       context.Context
	cancel    context.CancelFunc
	muxers    []*hls.Muxer // that have a follower; guarded by feedOutput.mu
	followers sync.WaitGroup
	ended     chan struct{} // closed when no follower will be added
}

// record keeps the time-shifted streams recorded until ctx is done, and then writes their last segments.
func (s *server) record(ctx context.Context) {
	if s.Timeshift == nil {
		return
	}
	s.Playheads() // before the old process of an upgrade exits
	var recorders sync.WaitGroup
	defer recorders.Wait()
	var recorded []*feedOutput
	for ; ctx.Err() == nil; proxy.Sleep(ctx, recordInterval) {
		previous := recorded
		recorded = nil
		for _, f := range s.Feeds.Streams() {
			if f.IsTimeshifted() {
				recorded = append(recorded, s.outputs.Of(f))
			}
		}
		for _, o := range recorded {
			o.keepRecording(&recorders)
		}
		for _, o := range previous {
			if !slices.Contains(recorded, o) {
				o.stopRecording()
			}
		}
	}
	for _, o := range recorded {
		o.Reset()
	}
}

// needsBackend reports whether this edge should package the feed, and does not yet.
func (o *feedOutput) needsBackend() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	edge, _ := o.packagerEdge(now)
	if edge != "" {
		o.isDoneWithOld = true
	}
	if edge != "" && !o.peerListing().endsAtSegment() { // otherwise cutOffBackend knows better
		o.advanceCutoff(now.Add(recordInterval)) // that edge may record until the next call
	}
	return edge == "" && o.current.Load() == nil && now.After(o.successorUntil)
}

// startForRecording starts the backend, once an MPEG-TS feed has been demuxed. It does not wait for that.
func (o *feedOutput) startForRecording() {
	expired, cancel := context.WithCancel(o.ctx)
	cancel()
	o.feed.WaitElementary(expired)
	if src, _ := o.feed.Elementary(); o.feed.IsTS() && src == o.feed.Flow {
		return
	}
	if _, err := o.ensureBackend(); errors.Is(err, mp4.ErrTracks) {
		o.feed.Warn("time-shift has no HLS, DASH, RTSP and MP4: " + err.Error())
	}
}

// keepRecording starts the backend if this edge packages the feed, and gives each of its muxers a follower.
func (o *feedOutput) keepRecording(recorders *sync.WaitGroup) {
	defer proxy.Recover(o.feed.Log, proxy.ScopePackager, nil)
	if o.feed.State() == live.Up && time.Since(o.feed.Since()) >= recordDelay && o.needsBackend() {
		o.startForRecording()
	}
	if o.mayStandIn() {
		o.cfg.Timeshift.Watch(o.feed.Path)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	local := o.localBackend()
	if local == nil || local.isSealed() {
		return
	}
	if o.role == roleStandIn { // the failed edge may yet return, and record what this one lacks
		return
	}
	if o.recorder == nil {
		o.recorder = o.newRecorder(recorders)
	}
	for _, muxer := range local.muxers() {
		o.recorder.follow(muxer, o.feed.Log)
	}
}

// newRecorder returns a recorder that completes its files after endRecorder. o.mu must be held.
func (o *feedOutput) newRecorder(recorders *sync.WaitGroup) *recorder {
	r := &recorder{Recording: o.cfg.Timeshift.Record(o.feed.Path), ended: make(chan struct{})}
	r.ctx, r.cancel = context.WithCancel(context.Background()) // outlives the feed, to write its last segment
	recorders.Go(func() {
		defer r.cancel()
		<-r.ended
		timeout := time.AfterFunc(handoverTimeout, r.cancel) // it may be waiting for the directory
		defer timeout.Stop()
		r.followers.Wait()
		r.Close()
	})
	return r
}

func (r *recorder) follow(m *hls.Muxer, log *zap.Logger) {
	if slices.Contains(r.muxers, m) {
		return
	}
	r.muxers = append(r.muxers, m)
	r.followers.Go(func() {
		defer proxy.Recover(log, proxy.ScopePackager, nil)
		if err := r.Follow(r.ctx, m); err != nil {
			log.Debug("stopped recording", zap.Error(err))
		}
	})
}

// recordOpenSegment completes the open segments for the recorder, if there is one. Those of a sealed muxer are left to
// its successor. o.mu must be held.
func (o *feedOutput) recordOpenSegment() {
	if o.recorder == nil {
		return
	}
	for _, muxer := range o.localBackend().muxers() {
		muxer.Pause()
	}
}

// stopRecording stops the recorder at once, and leaves the backend to its players.
func (o *feedOutput) stopRecording() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cancelRecorder()
}

// cancelRecorder stops the recorder at once. o.mu must be held.
func (o *feedOutput) cancelRecorder() {
	if o.recorder != nil {
		o.recorder.cancel()
		o.endRecorder()
	}
}

// endRecorder lets the recorder finish once its muxers have ended. o.mu must be held.
func (o *feedOutput) endRecorder() {
	if o.recorder != nil {
		close(o.recorder.ended)
		o.recorder = nil
	}
}
