package splitter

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
type apart struct {
	feed *feed

	mu     sync.Mutex
	from   flow.Reader
	demux  *mpegts.Demuxer // nil: nobody asks
	sent   uint32          // the time stamp of the packet that is being taken apart
	flow   *flow.Flow      // nil: it is not known yet what there is
	media  []sdp.Media     // of flow
	known  chan struct{}   // closed when it is, or nothing can be shown
	remove func()          // takes it out of the feed's fan-out
	asked  time.Time
}

var _ mpegts.Sink = (*apart)(nil)

// transported is the track that has a transport stream, -1 for none.
func (f *feed) transported() int {
	return slices.IndexFunc(f.sdp.Media, func(m sdp.Media) bool { return m.IsPlayable() && rtp.CodecOf(m.Encoding) == rtp.MP2T })
}

// elementary is the flow that has pictures and sound as tracks, and what is said of them. It is for who is about to join.
func (f *feed) elementary() (*flow.Flow, []sdp.Media) {
	f.apart.mu.Lock()
	defer f.apart.mu.Unlock()
	if f.apart.flow != nil {
		f.apart.asked = time.Now()
		return f.apart.flow, f.apart.media
	}
	return f.flow, f.sdp.Media
}

// ready has elementary return what can be shown, as soon as that is known. It does nothing for feeds that are no transport streams.
func (a *apart) ready(ctx context.Context) {
	if a.feed.transported() < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstPicture)
	defer cancel()
	wait(ctx, a.begin())
}

// begin takes the feed apart, if nobody does. What it returns is closed when it is known what there is.
func (a *apart) begin() (known <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.asked = time.Now()
	if a.demux != nil {
		return a.known
	}
	a.known = make(chan struct{})
	if a.feed.is("ended") { // or somebody would take it apart for ever
		close(a.known)
		return a.known
	}
	a.demux, a.from = mpegts.NewDemuxer(a), a.feed.flow.NewHistoryReader()
	for left, err := true, error(nil); left; {
		if left, err = a.work(); err != nil { // in the past there were other tracks than later
			a.forget()
			a.demux, left = mpegts.NewDemuxer(a), true
		}
	}
	a.remove = a.feed.flow.Join(a)
	a.work() //nolint:errcheck // what was published before the fan-out knew us; the next burst says it again
	return a.known
}

// work takes apart what the feed has brought, and reports whether it has left some; mu is held. After an error there is
// nothing more to show.
func (a *apart) work() (left bool, err error) {
	track := a.feed.transported()
	for n := 0; n < workPiece; {
		pkt, of := a.from.Packet()
		if pkt == nil {
			a.tell()
			return false, nil
		}
		if of != track {
			continue
		}
		n += len(pkt)
		a.sent = rtp.Timestamp(pkt)
		if err := a.demux.Demux(rtp.Payload(pkt)); err != nil {
			return false, err
		}
	}
	return true, nil
}

// tell lets those go on who wait for what there is.
func (a *apart) tell() {
	select {
	case <-a.known:
	default:
		if a.flow != nil {
			a.asked = time.Now() // they are about to join
			close(a.known)
		}
	}
}

// Begin implements mpegts.Sink. The tracks are related as the stream says, by reports.
func (a *apart) Begin(s *sdp.Session, at []uint32) {
	if a.flow == nil {
		a.flow, a.media = a.feed.s.pool.New(s), s.Media
	}
	a.flow.Begin(s, time.Now())
	date := rtp.NTP(a.from.Date(a.sent, a.feed.transported()))
	for i, ts := range at {
		a.flow.SenderReport(i, date, ts)
	}
}

// Packet implements mpegts.Sink.
func (a *apart) Packet(track int, pkt []byte) { a.flow.Packet(track, pkt, time.Now()) }

// Flush implements flow.Receiver.
func (a *apart) Flush(flow.Batch) (left bool) {
	left, err := a.flush()
	if err != nil {
		a.feed.log.Warn("the transport stream cannot be taken apart any more", zap.Error(err))
		a.feed.endShown() // with no lock held: outputs ask for elementary with theirs
	}
	return left
}

// Abort implements flow.Aborter. The next viewer starts a new demuxer.
func (a *apart) Abort(error) {
	a.end()
	a.feed.endShown()
}

func (a *apart) flush() (left bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demux == nil {
		return false, nil
	}
	a.from.CatchUp()
	left, err = a.work()
	now, idle := time.Now(), max(a.feed.s.opt.Linger, grace)
	switch {
	case a.flow == nil: // somebody may wait for a key frame
		idle = max(idle, firstPicture)
	case a.flow.HasReceivers():
		a.asked = now
	}
	if err != nil || now.Sub(a.asked) > idle {
		a.stop()
		return false, err
	}
	return left, nil
}

// end is the end of the feed.
func (a *apart) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.demux != nil {
		a.stop()
	}
}

// stop lets go of the ring; mu is held.
func (a *apart) stop() {
	if a.remove != nil {
		a.remove()
	}
	a.from.Stop()
	a.forget()
	select {
	case <-a.known:
	default:
		close(a.known)
	}
	a.demux, a.remove = nil, nil
}

// forget ends what has been made of the tracks so far; mu is held.
func (a *apart) forget() {
	if a.flow != nil {
		a.flow.End(time.Now())
	}
	a.flow, a.media = nil, nil
}

// endShown ends all outputs that show pictures and sound as tracks. Whoever asks again gets new ones.
func (f *feed) endShown() {
	f.mp4Output.end()
	for _, o := range f.radio {
		o.end()
	}
	f.hlsOutput.over()
}
