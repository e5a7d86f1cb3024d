package splitter

import (
	"errors"
	"net"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/proxy/wire"
	"weir/splitter/flow"
)

// startField is where an edge says that it wants to start at the live edge: it is
// startEdge then.
const startField = "Weir-Start"

// queryField is where an edge says of which query a stream is that it describes to another one. Edges
// of older versions do not, and give the same stream for all queries.
const queryField = "Weir-Query"

var errOldEdge = errors.New("the edge does not tell streams apart by their query")

// options say how the origin is viewed.
func (r *rtspReader) options(conn net.Conn) rtspclient.Options {
	again := r.pl.of.again // it is another's later
	return rtspclient.Options{
		URL: r.pl.link.URL.String(), Conn: conn, UserAgent: "Weir", Timeout: r.pl.of.timeout, Partial: true,
		Header:   func(method string) wire.Header { return r.pl.marks(method, again) },
		OnPacket: r.packet, OnRTCP: r.report,
		Refused: r.pl.refused, Asked: r.pl.told, Log: r.pl.of.log,
	}
}

// marks say that it is an edge who asks, and how it wants to start: with the past, for its viewers
// are to have one, or without, for they have seen it.
func (pl *pull) marks(method string, again bool) (h wire.Header) {
	if pl.fromEdge() {
		h.Add("Weir-Peer", pl.link.Mark)
		if again && method == "PLAY" {
			h.Add(startField, flow.StartEdge)
		}
	}
	return h
}

// packet takes one of the origin's. Over UDP several tracks may come at once.
func (r *rtspReader) packet(track int, pkt []byte) {
	now, i := time.Now(), r.media[track]
	in := r.pl.arrived(i, now)
	switch {
	case in == nil:
	case r.order == nil:
		in.Packet(i, pkt, now)
	default:
		if lost := r.order[track].Push(pkt, now, func(pkt []byte) { in.Packet(i, pkt, now) }); lost > 0 {
			r.pl.of.lost.Add(uint64(lost))
		}
	}
}

// report takes the origin's word on a track's clock, and another edge's on what is on the air.
func (r *rtspReader) report(track int, pkt []byte) {
	in := r.pl.flow.Load()
	if in == nil {
		return
	}
	if _, ntp, ts, ok := rtp.ParseSenderReport(pkt); ok {
		in.SenderReport(r.media[track], ntp, ts)
	}
	if title, ok := rtp.SDESNote(pkt); ok && r.pl.fromEdge() {
		in.SetTitle(title)
	}
}
