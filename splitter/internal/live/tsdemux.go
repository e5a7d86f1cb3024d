package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/format/mpegts"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/flow"
)

// tsDemux demultiplexes an MPEG-TS feed into a second flow with one RTP track per elementary stream, for outputs that
// cannot carry TS. It starts on first use, and stops after the linger time without readers.
type tsDemux struct {
	feed *Feed

	mu        sync.Mutex
	reader    flow.Reader
	demuxer   *mpegts.Demuxer          // nil while stopped
	timestamp uint32                   // RTP timestamp of the packet being demuxed
	arrived   time.Time                // of its burst
	flow      *flow.Flow               // nil until the tracks are known
	epochDate time.Time                // of the demuxer's last call of Begin
	external  map[int]func(pkt []byte) // by track of the feed: passes a track beside the MPEG-TS to the demuxer
	ready     chan struct{}            // closed when the tracks are known, or the demuxer has stopped
	leave     func()                   // removes it from the feed's fan-out
	lastUsed  time.Time
	restarts  int       // demuxers that have failed
	warnedAt  time.Time // of a late track; zero for a new demuxer

	pending, unsupported []sdp.Media // the last result of Demuxer.Program
}

var _ mpegts.TrackSink = (*tsDemux)(nil)

// tsTrack returns the index of the track that carries MPEG-TS, or -1.
func (f *Feed) tsTrack() int {
	return slices.IndexFunc(f.SDP.Media, func(m sdp.Media) bool {
		return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T
	})
}

// Elementary returns a flow with one RTP track per elementary stream, and those tracks. That is the feed's own flow
// unless it carries MPEG-TS. The caller is expected to join the flow soon.
func (f *Feed) Elementary() (*flow.Flow, []sdp.Media) {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	if f.demux.flow != nil {
		f.demux.lastUsed = time.Now()
		return f.demux.flow, f.demux.flow.Session().Media
	}
	return f.Flow, f.Flow.Session().Media
}

// ElementaryTracks returns the feed's tracks for use in error messages and warnings. Unlike Elementary, it includes
// MPEG-TS streams that are unsupported or have not been demuxed yet.
func (f *Feed) ElementaryTracks() []sdp.Media {
	a := &f.demux
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demuxer != nil {
		a.pending, a.unsupported = a.demuxer.Program()
	}
	switch {
	case a.flow != nil:
		return slices.Concat(a.flow.Session().Media, a.unsupported)
	case len(a.pending)+len(a.unsupported) > 0:
		return slices.Concat(a.pending, a.unsupported)
	}
	return f.Flow.Session().Media
}

// silentTracks returns the result of Demuxer.Silent for the running demuxer, if there is one.
func (a *tsDemux) silentTracks() []sdp.Media {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demuxer == nil {
		return nil
	}
	return a.demuxer.Silent()
}

// WaitElementary starts to demux an MPEG-TS feed, and waits until Elementary can return its tracks. For other feeds it
// does nothing.
func (f *Feed) WaitElementary(ctx context.Context) {
	if f.tsTrack() < 0 {
		return
	}
	defer f.Hold()()
	ctx, cancel := context.WithTimeout(ctx, KeyframeTimeout)
	defer cancel()
	ready := f.demux.start()
	if !proxy.IsClosed(ready) {
		proxy.Wait(ctx, ready)
		f.extendGrace() // the viewer is about to subscribe
	}
}

// start starts the demuxer unless it is running, and returns its ready channel.
func (a *tsDemux) start() (ready <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastUsed = time.Now()
	if a.demuxer != nil {
		return a.ready
	}
	a.ready = make(chan struct{})
	if a.feed.State() == Ended { // nothing would stop a demuxer that starts now
		close(a.ready)
		return a.ready
	}
	a.demuxer, a.reader = a.newDemuxer(), a.feed.Flow.NewHistoryReader()
	a.catchUp()
	a.leave = a.feed.Flow.Join(a)
	a.catchUp() // on what arrived before Join
	return a.ready
}

// emptyTrackTimeouts are the values of Demuxer.EmptyTrackTimeout for a feed's first demuxers. A track must have a PTS
// every 0.7 s (ISO 13818-1 §2.7.4). One that is sparser gets more time, and in the end no longer restarts the outputs.
var emptyTrackTimeouts = []time.Duration{750 * time.Millisecond, 2 * time.Second, 2 * time.Second, 0}

func (a *tsDemux) newDemuxer() *mpegts.Demuxer {
	a.warnedAt, a.external = time.Time{}, map[int]func([]byte){}
	d := mpegts.NewDemuxer(a)
	d.Warn = a.feed.Warn
	d.EmptyTrackTimeout = emptyTrackTimeouts[min(a.restarts, len(emptyTrackTimeouts)-1)]
	track := a.feed.tsTrack()
	d.Declared = media.TrackOf(&a.feed.SDP.Media[track], track)
	return d
}

// catchUp demuxes all unread packets of the feed. After a demux error, such as a change of tracks, it continues with a
// new demuxer. a.mu must be held.
func (a *tsDemux) catchUp() {
	for more, err := true, error(nil); more; {
		if more, err = a.work(); err != nil {
			a.endFlow()
			if a.restarts++; a.restarts == 1 { // a track may only have been late, so try the history again
				a.reader.Stop()
				a.reader = a.feed.Flow.NewHistoryReader()
			}
			a.demuxer, more = a.newDemuxer(), true
		}
	}
}

// work demuxes about WorkQuantum bytes of the feed's MPEG-TS, and reports whether more may be waiting. After an error,
// the demuxer must be replaced. a.mu must be held.
func (a *tsDemux) work() (more bool, err error) {
	track := a.feed.tsTrack()
	a.addExternalTracks()
	for n := 0; n < WorkQuantum; {
		pkt, of := a.reader.Packet()
		if pkt == nil {
			a.signalReady()
			return false, nil
		}
		if n == 0 {
			a.noteArrival()
		}
		n += len(pkt)
		if of != track {
			a.addExternalTracks() // it may be newer than this call
			if write := a.external[of]; write != nil {
				write(pkt)
			}
			continue
		}
		a.timestamp = rtp.Timestamp(pkt)
		if err := a.demuxer.Demux(rtp.Payload(pkt)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// noteArrival leaves out the time for which the feed has held a burst back. It does not hold the last one of a
// connection, so each gap would be too long by that, and players would gain it as delay.
func (a *tsDemux) noteArrival() {
	const maxHoldDelay = 100 * time.Millisecond
	_, last := a.feed.Flow.LiveEdge()
	a.arrived = time.Now().Add(-min(max(time.Since(last), 0), maxHoldDelay))
}

// addExternalTracks passes the demuxer the new tracks that the feed has beside its MPEG-TS, such as the subtitles,
// languages and variants of an HLS source.
func (a *tsDemux) addExternalTracks() {
	sections := a.feed.Flow.Session().Media
	for i := range sections {
		if m := &sections[i]; a.external[i] == nil && media.IsHidden(m) {
			a.external[i] = a.demuxer.AddExternalTrack(m)
		}
	}
}

// signalReady wakes the callers of Feed.WaitElementary once the demuxer has found the tracks of the MPEG-TS.
func (a *tsDemux) signalReady() {
	if a.flow != nil && !proxy.IsClosed(a.ready) {
		a.lastUsed = time.Now() // they are about to join
		close(a.ready)
	}
}

// Begin implements mpegts.Sink. It synchronizes the tracks with sender reports derived from their PTS.
func (a *tsDemux) Begin(s *sdp.Session, at []uint32) {
	if a.flow == nil {
		a.flow = a.feed.newFlow(s)
		a.flow.NoteDemuxed()
	}
	a.flow.Begin(s, a.arrived)
	a.epochDate = a.reader.Date(a.timestamp, a.feed.tsTrack())
	a.report(at, a.epochDate)
}

// SetTracks implements mpegts.TrackSink. All tracks get new sender reports, because a new track is synchronized by the
// report of another, whose timestamp may have wrapped since Begin.
func (a *tsDemux) SetTracks(s *sdp.Session, at []uint32, elapsed time.Duration) {
	a.flow.SetTracks(s)
	a.report(at, a.epochDate.Add(elapsed))
}

func (a *tsDemux) report(at []uint32, date time.Time) {
	for i, ts := range at {
		a.flow.SenderReport(i, rtp.NTP(date), ts)
	}
}

// Packet implements mpegts.Sink.
func (a *tsDemux) Packet(track int, pkt []byte) { a.flow.Packet(track, pkt, a.arrived) }

// Flush implements flow.Receiver.
func (a *tsDemux) Flush(flow.DatagramBatch) (more bool) {
	more, err := a.flush()
	if err != nil {
		a.feed.Log.Warn("cannot demux the MPEG-TS stream any further; restarting its outputs", zap.Error(err))
		a.feed.resetOutputs() // without a.mu, because outputs call Elementary under their own locks
	}
	return more
}

// Abort implements flow.AbortableReceiver. The next viewer starts a new demuxer.
func (a *tsDemux) Abort(error) {
	a.close()
	a.feed.resetOutputs()
}

func (a *tsDemux) flush() (more bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demuxer == nil {
		return false, nil
	}
	a.reader.CatchUp()
	more, err = a.work()
	now, idle := time.Now(), max(a.feed.reg.cfg.Linger, DefaultJoinGrace)
	switch {
	case a.flow == nil: // a viewer may be waiting for the first keyframe
		idle = max(idle, KeyframeTimeout)
	case a.flow.HasReceivers():
		a.lastUsed = now
	}
	if err != nil {
		a.restarts++
	}
	if err != nil || now.Sub(a.lastUsed) > idle {
		a.stop()
		return false, err
	}
	a.warnOfLateTrack(now)
	return more, nil
}

// warnOfLateTrack logs a track that no longer restarts the outputs, and keeps it in the status. a.mu must be held.
func (a *tsDemux) warnOfLateTrack(now time.Time) {
	const text = "an MPEG-TS track has started late and is left out, since the tracks have changed too often"
	if !a.demuxer.HasLateTrack() || now.Sub(a.warnedAt) < warningTTL/2 {
		return
	}
	if a.warnedAt.IsZero() {
		a.feed.Log.Warn(text)
	}
	a.warnedAt = now
	a.feed.Warn(text)
}

// close is called when the feed has ended.
func (a *tsDemux) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demuxer != nil {
		a.stop()
	}
}

// stop ends the demuxing: it unregisters from the fan-out workers, and releases its position in the feed's packet ring.
// a.mu must be held.
func (a *tsDemux) stop() {
	if a.leave != nil {
		a.leave()
	}
	a.reader.Stop()
	a.endFlow()
	if !proxy.IsClosed(a.ready) {
		close(a.ready)
	}
	a.pending, a.unsupported = a.demuxer.Program()
	a.demuxer, a.leave = nil, nil
}

// endFlow ends the demuxed flow, if there is one. a.mu must be held.
func (a *tsDemux) endFlow() {
	if a.flow != nil {
		a.flow.End(time.Now())
	}
	a.flow = nil
}

// FinishDemuxing passes the last video frame of an MPEG-TS source that has stopped to the flow of Elementary.
func (f *Feed) FinishDemuxing() {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	if f.demux.flow != nil {
		f.demux.arrived = time.Now()
		f.demux.demuxer.FlushCompleteFrames()
	}
}

// IsDemuxing reports whether the feed's MPEG-TS is being demuxed for an output.
func (f *Feed) IsDemuxing() bool {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	return f.demux.demuxer != nil
}
