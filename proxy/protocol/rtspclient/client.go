// Package rtspclient is an RTSP client that receives RTP without decoding it. The splitter uses it to pull from cameras
// and origins, and the demo, the load generator and tests use it as a viewer. It parses responses as leniently as
// players do, sets up every track, and measures startup time and packet loss. It does not allocate per packet.
//
// It supports RTSP/1.0 and RTSPS, with up to 3 redirects. RTP is interleaved, or unicast UDP without TLS. It is SRTP if
// an RTSPS server requires MIKEY, or if a server uses the key that it offers in a=crypto. UDP packets are not
// reordered. HTTP tunnels, multicast and back channels are not supported.
//
// A Client over TCP uses two goroutines besides that of Run, and a 32 KiB buffer. UDP adds two goroutines per track,
// with buffers of 64 and 4 KiB. The client sends no OPTIONS before DESCRIBE, which saves a round trip.
package rtspclient

import (
	"context"
	"crypto/tls"
	"net"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"weir/proxy/format/auth"
	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"
)

// Options configures a Client.
type Options struct {
	// URL is rtsp://[user:password@]host[:554]/path[?query], or the same with rtsps:// and default port 322.
	URL string
	// TLS configures rtsps connections, and is not modified. If nil, the system's roots are trusted.
	TLS *tls.Config
	// Transport is "tcp" (interleaved, the default) or "udp".
	Transport string
	// UserAgent is the User-Agent header. The default is "weir-viewer".
	UserAgent string
	// Timeout bounds the dial and the wait for each response. The default is 10s.
	Timeout time.Duration
	// Dial opens rtsp:// connections. If nil, a net.Dialer is used.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Conn, if not nil, is used instead of dialing. For rtsps:// it must already use TLS.
	Conn net.Conn
	// Header returns additional headers for requests with the given method. It may be nil.
	Header func(method string) wire.Header
	// Partial makes SetUp skip the tracks that the server refuses, unless it refuses all.
	Partial bool
	// BatchReads saves CPU time while the process runs 16 or more such clients over TCP. The end of a video frame then
	// waits in the socket for about 8 ms, and earlier packets for up to 80 ms. It has an effect only on Linux, on a
	// plain TCP connection, and if the server is not Weir.
	BatchReads bool
	// Refused is called when a keepalive gets an error response. If it returns an error, Run ends. If Refused is nil,
	// only status 454 (Session Not Found) ends Run.
	Refused func(*StatusError) error
	// Asked is called with the method of each request from the server, before the client responds. It may be nil.
	Asked func(method string)
	// OnPacket is called for each RTP packet, one call at a time, except that over UDP calls for different tracks
	// are concurrent. track is an index into Tracks, and pkt is valid only during the call. OnPacket may call Close and
	// Stats, but must not wait for a response. It may be nil.
	OnPacket func(track int, pkt []byte)
	// OnRTCP is like OnPacket, for RTCP packets. It may be nil.
	OnRTCP func(track int, pkt []byte)
	// Log receives the stack of a panic in Run, including one in a callback. It may be nil.
	Log *zap.Logger
}

// Stats holds the reception statistics of a Client.
type Stats struct {
	Bytes     uint64 // RTP headers and payloads
	Packets   uint64 // RTP packets
	Lost      uint64 // missing sequence numbers that have not arrived late
	Reordered uint64 // packets that arrived after one with a higher sequence number

	// The remaining fields are times since the first dial, or 0 if the event has not happened.
	PlayAfter        time.Duration // the response to the first PLAY
	FirstPacketAfter time.Duration
	FirstKeyAfter    time.Duration // the first keyframe, or the first packet unless DetectsKeyframes
}

// A Track describes a media track of the session.
type Track struct {
	Control string // the SETUP URL
	Media   sdp.Media
	SSRC    *uint32 // from the Transport header; nil if absent
	Seq     *uint16 // seq from RTP-Info of the latest PLAY; nil if absent
	RTPTime *uint32 // rtptime from the same header; nil if absent
	Refused bool    // the server refused its SETUP; see Options.Partial
}

// A Client is one RTSP session. Create it with Open or Describe, and then call Run or Close. Its methods are safe for
// concurrent use.
type Client struct {
	opts    Options
	start   time.Time
	conn    connection
	creds   auth.Client
	pending pendingRequests
	session session

	// Set by Describe and SetUp, and constant afterwards.
	sdp              *sdp.Session
	describeResponse *wire.Response
	tracks           []*track
	route            [256]uint8 // by interleaved channel: 0 if unknown, 1+2*track for RTP, 2+2*track for RTCP
	detectsKeyframes bool       // some track has a codec with detectable keyframes
	ssrc             uint32     // the client's own, for receiver reports
	reportInterval   time.Duration
	lastRefusal      error // the response to the last SETUP that got one, if that was an error

	allBye   chan struct{} // signaled when all tracks have received an RTCP BYE
	progress playState
}

// playState holds a Client's latest PLAY response, a counter that changes with each PLAY, and the times until the first
// PLAY response, packet and keyframe.
type playState struct {
	// plays is incremented by each PLAY request and by its response, because the RTP sequence numbers may restart at
	// either.
	plays                            atomic.Uint32
	response                         atomic.Pointer[wire.Response]
	playAfter, firstPacket, firstKey atomic.Int64 // nanoseconds since Client.start
}

// recordPlay records a successful response to PLAY.
func (p *playState) recordPlay(res *wire.Response, now time.Duration) {
	p.playAfter.CompareAndSwap(0, int64(now))
	p.response.Store(res)
	p.plays.Add(1)
}

// Stats returns a snapshot of the statistics, summed over all tracks.
func (c *Client) Stats() Stats {
	s := Stats{
		PlayAfter:        time.Duration(c.progress.playAfter.Load()),
		FirstPacketAfter: time.Duration(c.progress.firstPacket.Load()),
		FirstKeyAfter:    time.Duration(c.progress.firstKey.Load()),
	}
	for _, t := range c.tracks {
		s.Bytes += t.stats.bytes.Load()
		s.Packets += t.stats.packets.Load()
		s.Lost += t.stats.lost.Load()
		s.Reordered += t.stats.reordered.Load()
	}
	return s
}

// DetectsKeyframes reports whether keyframes can be detected in any track. If not, Stats.FirstKeyAfter refers to the
// first packet.
func (c *Client) DetectsKeyframes() bool { return c.detectsKeyframes }

// SDP returns the server's session description.
func (c *Client) SDP() *sdp.Session { return c.sdp }

// Header returns the headers of the DESCRIBE response.
func (c *Client) Header() wire.Header { return c.describeResponse.Header }

// PlayResponse returns the response to the latest successful PLAY.
func (c *Client) PlayResponse() *wire.Response { return c.progress.response.Load() }

// Session returns the session ID.
func (c *Client) Session() string { return c.session.id }

// URL returns the aggregate control URL, without credentials.
func (c *Client) URL() string { return c.session.url }

// Tracks returns the tracks in SDP order, without back channels.
func (c *Client) Tracks() []Track {
	var infos []wire.RTPInfo
	if played := c.progress.response.Load(); played != nil {
		infos = rtpInfos(played.Header)
	}
	tracks := make([]Track, len(c.tracks))
	for i, t := range c.tracks {
		tracks[i] = Track{Control: t.url, Media: t.media, SSRC: t.announcedSSRC, Refused: t.refused}
		info := findRTPInfo(infos, t, i, len(c.tracks))
		if info != nil && info.HasSeq {
			tracks[i].Seq = &info.Seq
		}
		if info != nil && info.HasTimestamp {
			tracks[i].RTPTime = &info.Timestamp
		}
	}
	return tracks
}

// Close ends the session immediately, without TEARDOWN, and returns nil. An active Run returns an error that wraps
// net.ErrClosed. Close does not wait for that, so OnPacket may call it.
func (c *Client) Close() error {
	c.conn.fail(net.ErrClosed)
	for _, t := range c.tracks {
		t.udp.close()
	}
	return nil
}
