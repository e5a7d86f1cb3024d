// Package rtspclient is an RTSP client that takes a stream and decodes nothing: the splitter pulls
// from cameras and origins with it, and the demo, load and tests view whatever serves RTSP. It reads
// answers as players do, sets up every track, counts what arrives and tells how soon, how much and
// what was missing. It allocates nothing per packet.
//
// Limits: RTSP/1.0, also under TLS (no HTTP tunnel, no multicast, no back channels); RTP over
// the RTSP connection, encrypted by itself where the server wants that under TLS (SRTP), or without
// TLS over unicast UDP, in the order in which datagrams come; at most 3 redirects.
//
// A viewer over TCP costs two goroutines besides that of Run and a buffer of 64 KiB; over UDP
// two more goroutines per track, with a buffer each (64 and 4 KiB). OPTIONS is not asked before
// DESCRIBE: it would cost a round trip and tell nothing that is needed.
package rtspclient

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/auth"
	"weir/proxy/sdp"
	"weir/proxy/wire"
)

// Options say what to view, and how.
type Options struct {
	// URL is rtsp://[user:password@]host[:554]/path[?query], or rtsps:// likewise,
	// with 322 for the port.
	URL string
	// TLS is for rtsps; nil trusts whom the system trusts. Not changed.
	TLS *tls.Config
	// Transport is "tcp" (default), which carries media on the RTSP connection,
	// or "udp".
	Transport string
	// UserAgent is what the viewer calls itself. Default "weir-viewer".
	UserAgent string
	// Timeout bounds the dial and each answer. Too little takes a busy server
	// for a dead one. Default 10s.
	Timeout time.Duration
	// Dial makes the connection of rtsp://; nil for the system's way.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Conn is a connection that is there already, under TLS if the URL is rtsps://. nil: one is dialled.
	Conn net.Conn
	// Header gives more fields for requests of a method. May be nil.
	Header func(method string) wire.Header
	// Partial has SetUp go on without the tracks that the server refuses, unless it refuses all.
	Partial bool
	// Refused is told how the server refuses a sign of life; an error ends Run. nil: a session
	// that the server does not know any more ends it.
	Refused func(*StatusError) error
	// Asked is told the method of each request that the server makes, and that is answered all the
	// same. May be nil.
	Asked func(method string)
	// OnPacket is called for each RTP packet, on the goroutine that reads the
	// track: over UDP several tracks may call at once. track counts Tracks. pkt
	// is valid during the call. It may call Close and Stats, but nothing that
	// waits for an answer: none is read meanwhile. May be nil.
	OnPacket func(track int, pkt []byte)
	// OnRTCP is the same for RTCP packets. May be nil.
	OnRTCP func(track int, pkt []byte)
	// Log receives the stack of a panic in Run, including one in a callback. It may be nil.
	Log *zap.Logger
}

// Stats is what a viewer has seen so far.
type Stats struct {
	Bytes     uint64 // RTP headers and payloads
	Packets   uint64 // of RTP
	Lost      uint64 // sequence numbers that were skipped and have not come late
	Reordered uint64 // packets that came after one with a higher number

	// Time since the first dial; 0 means not yet.
	PlayAfter        time.Duration // until the answer to PLAY
	FirstPacketAfter time.Duration
	FirstKeyAfter    time.Duration // a key frame; the first packet if no track's codec has known ones
}

// A Track is one medium that was set up.
type Track struct {
	Control string // the URL it was set up by
	Media   sdp.Media
	SSRC    *uint32 // as announced in Transport; nil if it was not
	Seq     *uint16 // of the first packet, by RTP-Info of the latest PLAY; nil if not given
	RTPTime *uint32 // of the position that Range names, by the same; nil if not given
	Refused bool    // by the server: nothing comes of it (Options.Partial)
}

// A Viewer is one session. Open makes it, Run works and closes it; who does not
// call Run calls Close. All methods may be called by any number of goroutines.
type Client struct {
	opts    Options
	start   time.Time
	conn    connection
	creds   auth.Client
	pending pendingRequests
	session session

	// Set by Describe and SetUp, not changed after.
	sdp              *sdp.Session
	describeResponse *wire.Response // to DESCRIBE
	tracks           []*track
	route            [256]uint8 // by interleaved channel: 0 unknown, else 1 + 2*track, and 1 more for RTCP
	detectsKeyframes bool       // some track's key frames are known
	ssrc             uint32     // ours, in reports
	reportInterval   time.Duration

	allBye   chan struct{} // has a token when every track's source has said goodbye
	progress playProgress
}

// playing is how far a viewer has come since its start.
type playProgress struct {
	plays                            atomic.Uint32 // counts PLAYs and their answers: at each, numbering may begin anew
	response                         atomic.Pointer[wire.Response]
	playAfter, firstPacket, firstKey atomic.Int64 // ns since the viewer's start
}

// granted takes the answer to a PLAY.
func (p *playProgress) recordPlay(res *wire.Response, now time.Duration) {
	p.playAfter.CompareAndSwap(0, int64(now))
	p.response.Store(res)
	p.plays.Add(1)
}

// Stats returns a snapshot.
func (v *Client) Stats() Stats {
	s := Stats{
		PlayAfter:        time.Duration(v.progress.playAfter.Load()),
		FirstPacketAfter: time.Duration(v.progress.firstPacket.Load()),
		FirstKeyAfter:    time.Duration(v.progress.firstKey.Load()),
	}
	for _, t := range v.tracks {
		s.Bytes += t.stats.bytes.Load()
		s.Packets += t.stats.packets.Load()
		s.Lost += t.stats.lost.Load()
		s.Reordered += t.stats.reordered.Load()
	}
	return s
}

// Keyed reports whether key frames of some track are known: for others,
// Stats.FirstKeyAfter is the first packet.
func (v *Client) DetectsKeyframes() bool { return v.detectsKeyframes }

// SDP returns the description as the server gave it.
func (v *Client) SDP() *sdp.Session { return v.sdp }

// Header returns that of the answer to DESCRIBE.
func (v *Client) Header() wire.Header { return v.describeResponse.Header }

// PlayResponse returns the answer to the latest PLAY that was granted.
func (v *Client) PlayResponse() *wire.Response { return v.progress.response.Load() }

// Session returns the session's id.
func (v *Client) Session() string { return v.session.id }

// URL returns the URL of the session as a whole, without credentials.
func (v *Client) URL() string { return v.session.url }

// Tracks returns what was set up, in the order of the description.
func (v *Client) Tracks() []Track {
	var infos []wire.RTPInfo
	if played := v.progress.response.Load(); played != nil {
		infos = rtpInfos(played.Header)
	}
	tracks := make([]Track, len(v.tracks))
	for i, t := range v.tracks {
		tracks[i] = Track{Control: t.url, Media: t.media, SSRC: t.announcedSSRC, Refused: t.refused}
		info := findRTPInfo(infos, t, i, len(v.tracks))
		if info != nil && info.HasSeq {
			tracks[i].Seq = &info.Seq
		}
		if info != nil && info.HasTimestamp {
			tracks[i].RTPTime = &info.Timestamp
		}
	}
	return tracks
}

// Close ends the viewer at once, without TEARDOWN. If Run runs, it returns an
// error that wraps net.ErrClosed when its goroutines have ended; Close does not
// wait for that, so it may be called from OnPacket. It returns nil.
func (v *Client) Close() error {
	v.conn.fail(net.ErrClosed)
	for _, t := range v.tracks {
		t.udp.close()
	}
	return nil
}
