package live

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/flow"
	"weir/splitter/mpegts"
)

// An apart is what a feed is taken apart into that comes as a transport stream: a flow of pictures and sound, for outputs
// that know no transport streams. It is made when one of them is asked for, and ends when none has been for the linger.
type tsDemux struct {
	feed *Feed

	mu        sync.Mutex
	reader    flow.Reader
	demuxer   *mpegts.Demuxer // nil: nobody asks
	timestamp uint32          // the time stamp of the packet that is being taken apart
	flow      *flow.Flow      // nil: it is not known yet what there is
	media     []sdp.Media     // of flow
	ready     chan struct{}   // closed when it is, or nothing can be shown
	leave     func()          // takes it out of the feed's fan-out
	lastUsed  time.Time
}

var _ mpegts.Sink = (*tsDemux)(nil)

// transported is the track that has a transport stream, -1 for none.
func (f *Feed) tsTrack() int {
	return slices.IndexFunc(f.SDP.Media, func(m sdp.Media) bool { return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T })
}

// Elementary returns a flow with one RTP track per elementary stream, and those tracks. That is the feed's own flow
// unless it carries MPEG-TS. The caller is expected to join the flow soon.
func (f *Feed) Elementary() (*flow.Flow, []sdp.Media) {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	if f.demux.flow != nil {
		f.demux.lastUsed = time.Now()
		return f.demux.flow, f.demux.media
	}
	return f.Flow, f.SDP.Media
}

// WaitElementary starts to demux an MPEG-TS feed, and waits until Elementary can return its tracks. For other feeds it
// does nothing.
func (f *Feed) WaitElementary(ctx context.Context) {
	if f.tsTrack() < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, KeyframeTimeout)
	defer cancel()
	wait(ctx, f.demux.start())
}

// begin takes the feed apart, if nobody does. What it returns is closed when it is known what there is.
func (a *tsDemux) start() (ready <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastUsed = time.Now()
	if a.demuxer != nil {
		return a.ready
	}
	a.ready = make(chan struct{})
	if a.feed.State() == Ended { // or somebody would take it apart for ever
		close(a.ready)
		return a.ready
	}
	a.demuxer, a.reader = mpegts.NewDemuxer(a), a.feed.Flow.NewHistoryReader()
	for more, err := true, error(nil); more; {
		if more, err = a.work(); err != nil { // in the past there were other tracks than later
			a.endFlow()
			a.demuxer, more = mpegts.NewDemuxer(a), true
		}
	}
	a.leave = a.feed.Flow.Join(a)
	a.work() //nolint:errcheck // what was published before the fan-out knew us; the next burst says it again
	return a.ready
}

// work takes apart what the feed has brought, and reports whether it has left some; mu is held. After an error there is
// nothing more to show.
func (a *tsDemux) work() (more bool, err error) {
	track := a.feed.tsTrack()
	for n := 0; n < WorkQuantum; {
		pkt, of := a.reader.Packet()
		if pkt == nil {
			a.signalReady()
			return false, nil
		}
		if of != track {
			continue
		}
		n += len(pkt)
		a.timestamp = rtp.Timestamp(pkt)
		if err := a.demuxer.Demux(rtp.Payload(pkt)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// tell lets those go on who wait for what there is.
func (a *tsDemux) signalReady() {
	select {
	case <-a.ready:
	default:
		if a.flow != nil {
			a.lastUsed = time.Now() // they are about to join
			close(a.ready)
		}
	}
}

// Begin implements mpegts.Sink. The tracks are related as the stream says, by reports.
func (a *tsDemux) Begin(s *sdp.Session, at []uint32) {
	if a.flow == nil {
		a.flow, a.media = a.feed.reg.cfg.Pool.New(s), s.Media
	}
	a.flow.Begin(s, time.Now())
	date := rtp.NTP(a.reader.Date(a.timestamp, a.feed.tsTrack()))
	for i, ts := range at {
		a.flow.SenderReport(i, date, ts)
	}
}

// Packet implements mpegts.Sink.
func (a *tsDemux) Packet(track int, pkt []byte) { a.flow.Packet(track, pkt, time.Now()) }

// Flush implements flow.Receiver.
func (a *tsDemux) Flush(flow.Batch) (more bool) {
	more, err := a.flush()
	if err != nil {
		a.feed.Log.Warn("the transport stream cannot be taken apart any more", zap.Error(err))
		a.feed.resetOutputs() // with no lock held: outputs ask for elementary with theirs
	}
	return more
}

// Abort implements flow.Aborter. The next viewer starts a new demuxer.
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
	case a.flow == nil: // somebody may wait for a key frame
		idle = max(idle, KeyframeTimeout)
	case a.flow.HasReceivers():
		a.lastUsed = now
	}
	if err != nil || now.Sub(a.lastUsed) > idle {
		a.stop()
		return false, err
	}
	return more, nil
}

// end is the end of the feed.
func (a *tsDemux) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demuxer != nil {
		a.stop()
	}
}

// stop lets go of the ring; mu is held.
func (a *tsDemux) stop() {
	if a.leave != nil {
		a.leave()
	}
	a.reader.Stop()
	a.endFlow()
	select {
	case <-a.ready:
	default:
		close(a.ready)
	}
	a.demuxer, a.leave = nil, nil
}

// forget ends what has been made of the tracks so far; mu is held.
func (a *tsDemux) endFlow() {
	if a.flow != nil {
		a.flow.End(time.Now())
	}
	a.flow, a.media = nil, nil
}

// IsDemuxing reports whether the feed's MPEG-TS is being demuxed for an output.
func (f *Feed) IsDemuxing() bool {
	f.demux.mu.Lock()
	defer f.demux.mu.Unlock()
	return f.demux.demuxer != nil
}
