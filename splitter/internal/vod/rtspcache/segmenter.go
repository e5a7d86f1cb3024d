package rtspcache

import (
	"math"
	"slices"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/rtspclient"
	"weir/proxy/sdp"
	"weir/splitter/internal/vod/playout"
)

// A cutter cuts what a session brings into pieces, by the time of the recording. A piece is whole when all tracks have gone past its
// end.
type cutter struct {
	p      *pull
	tracks []*cutTrack // those towards viewers, as they count on both sides
	early  []earlyPacket
	open   [][]playout.TimedPacket // pieces that are not whole, from pull.next on
	next   int                     // the first of them
	held   int                     // bytes that are in none yet, or in one that is not whole
	whole  bool                    // the first one has its beginning
	last   []playout.TimedPacket   // the piece before
}

// An earlyPacket came before the answer to PLAY.
type earlyPacket struct {
	track int
	pkt   []byte
}

const (
	mostHeld       = 16 << 20               // bytes: that is a second of 128 Mbit/s
	packetOverhead = 64                     // bytes of bookkeeping counted for each buffered packet
	waitFor        = 400 * time.Millisecond // a track may be behind the others by so much
	tooFar         = 5 * time.Second        // no packet is so far from where it belongs
)

// A cutTrack is a track on its way into pieces.
type cutTrack struct {
	rate   int
	codec  rtp.Codec
	types  *sdp.PayloadTypeMap // payload types that viewers were told; nil: as they are
	keys   bool                // players begin with its key frames
	absent bool                // nothing comes of it
	told   bool                // last is from the answer to PLAY, and of the place where it begins
	last   uint32              // time stamp of the origin
	at     int64               // the same in ticks of the recording
	due    time.Duration       // the latest time
	unit   struct {            // the first packet of the picture that is on its way
		piece, packet int
		known, keyed  bool
	}
}

// begin is told what the answer to PLAY says: time stamps of a place in the recording. Where the origin has nothing to begin
// with before, the first piece lacks nothing.
func (c *cutter) begin(p *pull, from time.Duration, tracks []rtspclient.Track) {
	c.p, c.next = p, p.first
	c.whole = from <= time.Duration(p.first)*playout.RecordingSegmentDuration+blur || p.first > p.goal
	key := max(0, slices.IndexFunc(tracks, func(t rtspclient.Track) bool { return t.Media.Type == "video" && !t.Refused }))
	for i, t := range tracks {
		x := &cutTrack{rate: t.Media.ClockRate, codec: rtp.CodecOf(t.Media.Encoding), keys: i == key, absent: t.Refused || t.Media.Type == "application", at: rtp.Ticks(from, t.Media.ClockRate), due: from}
		if i < len(p.t.Session.Media) {
			x.types = sdp.MapPayloadTypes(&p.t.Session.Media[i], &t.Media)
		}
		if t.RTPTime != nil {
			x.last, x.told = *t.RTPTime, true
		}
		c.tracks = append(c.tracks, x)
	}
	c.held = 0
	for _, e := range c.early {
		c.take(e.track, e.pkt)
	}
	c.early = nil
}

// take takes a packet.
func (c *cutter) take(track int, pkt []byte) {
	if c.held += len(pkt) + packetOverhead; c.held > mostHeld {
		if c.p != nil {
			c.p.stop(errFlood)
		}
		return
	}
	if c.p == nil {
		c.early = append(c.early, earlyPacket{track, slices.Clone(pkt)})
		return
	}
	if c.next >= len(c.p.t.cells) { // the recording is longer than it was said to be
		c.held = 0
		return
	}
	t := c.tracks[track]
	fresh := c.date(t, rtp.Timestamp(pkt))
	c.add(t, playout.TimedPacket{Track: track, Data: t.stored(pkt), Due: t.due, Shown: max(0, rtp.Duration(t.at, t.rate))}, fresh)
	for len(c.open) > 0 && c.past(time.Duration(c.next+1)*playout.RecordingSegmentDuration) {
		c.seal()
	}
}

// date has a track come to the time stamp of a packet, and reports whether that begins a picture.
func (c *cutter) date(t *cutTrack, ts uint32) (fresh bool) {
	if !t.unit.known && !t.begins(ts) {
		t.last = ts
	}
	fresh = ts != t.last || !t.unit.known
	t.at += int64(int32(ts - t.last))
	t.last = ts
	c.follow(t)
	t.due = max(t.due, rtp.Duration(t.at, t.rate))
	return fresh
}

// stored is a packet as viewers are told of its track, in the time of the recording.
func (t *cutTrack) stored(pkt []byte) []byte {
	own := slices.Clone(pkt)
	playout.SetTimestamp(own, uint32(t.at))
	if t.types != nil {
		typ, _ := t.types.Lookup(own[1])
		own[1] = own[1]&0x80 | typ
	}
	return own
}

// add puts a packet into the piece in which it is due. With a key frame, players begin with the first packet of the picture.
func (c *cutter) add(t *cutTrack, x playout.TimedPacket, fresh bool) {
	piece := min(max(c.next, pieceAt(x.Due)), len(c.p.t.cells)-1)
	for len(c.open) <= piece-c.next {
		c.open = append(c.open, nil)
	}
	into := &c.open[piece-c.next]
	if fresh {
		t.unit.piece, t.unit.packet, t.unit.known, t.unit.keyed = piece, len(*into), true, false
	}
	*into = append(*into, x)
	if t.keys && !t.unit.keyed && t.unit.piece >= c.next && (t.codec == rtp.Other && fresh || t.codec.IsRandomAccess(rtp.Payload(x.Data))) {
		t.unit.keyed = true
		c.open[t.unit.piece-c.next][t.unit.packet].Key = true
	}
}

// follow has a track go on where the recording is if its time stamps have jumped: back, or behind the end.
func (c *cutter) follow(t *cutTrack) {
	now := c.newest()
	if t.at < rtp.Ticks(now-tooFar, t.rate) || t.at > rtp.Ticks(c.p.t.Lasts+tooFar, t.rate) {
		t.at = rtp.Ticks(now, t.rate)
	}
}

// newest is how far the recording has come.
func (c *cutter) newest() (most time.Duration) {
	for _, t := range c.tracks {
		most = max(most, t.due)
	}
	return most
}

// begins reports whether the answer to PLAY has told the right time stamp, as far as the first packet can say. After a seek, GStreamer's
// server tells that of the beginning of the recording.
func (t *cutTrack) begins(first uint32) bool {
	ahead := time.Duration(int32(first-t.last)) * time.Second / time.Duration(t.rate)
	ofBeginning := ahead > blur && (ahead-t.due).Abs() <= blur
	return t.told && ahead.Abs() <= tooFar && !ofBeginning
}

// past reports whether all tracks have gone past a time, or one of them long ago.
func (c *cutter) past(end time.Duration) bool {
	least, most := time.Duration(math.MaxInt64), c.newest()
	for _, t := range c.tracks {
		if !t.absent {
			least = min(least, t.due)
		}
	}
	return least >= end && least <= most || most >= end+waitFor
}

// seal gives the next piece away.
func (c *cutter) seal() {
	all, part := c.open[0], !c.whole
	var later []playout.TimedPacket
	if len(c.open) > 1 {
		later = c.open[1]
	}
	for i := range all {
		c.held -= len(all[i].Data) + packetOverhead
	}
	c.p.bring(slices.Clone(all), c.last, later, part)
	c.open, c.next, c.whole, c.last = c.open[1:], c.next+1, true, all
}

// finish gives away what there is at the end.
func (c *cutter) finish() {
	for len(c.open) > 0 {
		c.seal()
	}
}
