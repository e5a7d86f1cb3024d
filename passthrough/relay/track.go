package relay

import (
	"sync"
	"sync/atomic"

	"weir/proxy"
	"weir/proxy/sdp"
	"weir/proxy/udp"
	"weir/proxy/wire"
)

// A track is one medium of a session.
type track struct {
	session        *session
	conn           *viewerConn
	source         atomic.Pointer[trackSource]
	viewerChannels [2]int // the viewer's channels, over TCP

	setupRequest *wire.Request // his SETUP; nil: more than is kept
	transport    transport     // what he has agreed to
	trackState                 // of the leg's goroutine

	pair        *udp.Pair     // nil over TCP
	lanes       [2]*udp.Lane  // of the leg's goroutine
	latches     [2]*addrLatch // where RTP and RTCP go
	backChannel bool          // the viewer sends media, too (ONVIF streaming §5.3)
	freed       sync.Once
}

// A way is where a track comes from. It moves.
type trackSource struct {
	conn     *upstreamConn
	channels [2]int     // RTP and RTCP
	splicer  *splicer   // nil: as the origin numbers
	types    *sdp.Types // nil: as the origin has them
}

// newTrack takes channels at the origin's side, and channels or ports at the
// viewer's.
func (uc *upstreamConn) newTrack(c *viewerConn, tr transport) (*track, error) {
	t := &track{conn: c, viewerChannels: [2]int{-1, -1}}
	pair, ok := uc.claimChannels(tr.Channels)
	if !ok {
		return nil, &proxy.Refusal{Reason: proxy.BadTransport}
	}
	t.source.Store(&trackSource{conn: uc, channels: pair})
	if tr.TCP {
		if t.viewerChannels, ok = c.claimChannels(tr.Channels); !ok {
			t.free()
			return nil, &proxy.Refusal{Reason: proxy.BadTransport}
		}
		return t, nil
	}
	if err := t.bindUDP(uc, tr.Ports); err != nil {
		t.free()
		return nil, &proxy.Refusal{Reason: proxy.BadTransport, Err: err}
	}
	return t, nil
}

// claim reserves a pair of interleaved channels on the origin connection, preferably want.
func (uc *upstreamConn) claimChannels(want [2]int) (pair [2]int, ok bool) {
	uc.locked(func() { pair, ok = claimPair(&uc.channels, want) })
	return pair, ok
}

// called reports whether a URL that its viewer knows is the track's.
func (t *track) hasURL(url string) bool {
	return t.setupRequest != nil && isSameTrack(t.setupRequest.URL, url)
}

// free gives back what newTrack took; more than once does nothing.
func (t *track) free() {
	t.freed.Do(func() {
		w := t.source.Load()
		w.conn.locked(func() { releasePair(&w.conn.channels, w.channels) })
		t.conn.releaseChannels(t.viewerChannels)
		switch {
		case t.pair == nil:
		case t.session == nil:
			t.conn.relay.ports.freeUnused(t.pair)
		default:
			t.conn.relay.ports.free(t.pair)
		}
	})
}
