package mpegts

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
)

// A Sink gets the tracks of a transport stream, as packets of RTP.
type Sink interface {
	// Begin tells which tracks there are, and which time stamps they have at one moment. It comes again when the clock of the
	// stream has jumped: then as if another source of the same tracks had begun.
	Begin(s *sdp.Session, at []uint32)
	// Packet gives a packet of a track. It is good until Packet returns.
	Packet(track int, pkt []byte)
}

// A Moment is when something is decoded and shown, since the zero of the stream's clock. It goes on when that goes round.
type FrameTime struct{ Decoded, Shown time.Duration }

// Errors of Take.
var (
	ErrTracksChanged     = errors.New("the tracks have become others")
	ErrNoSupportedTracks = errors.New("no track of the transport stream is known here, or they are encrypted")
)

const (
	// patience is for how much of a stream its tables and the first frames of its tracks are waited for, in bytes.
	patience = 4 << 20
	// late is how long tracks are waited for that their table has, in ticks of 90 kHz.
	late = 2 * 90000
	// jump is by how far the times of units may differ, in ticks of 90 kHz. More is another clock.
	jump = 10 * 90000
	// back is by how far they may go back in a track, for the sake of B-frames.
	back = 90000
)

// A Demuxer takes one programme of a transport stream apart: the first one with pictures. What is damaged it leaves out. It is
// for one goroutine.
type Demuxer struct {
	// Most is how long the payload of a packet is, in bytes. It is set before anything is taken; 0: it is for outputs of this machine.
	Most int

	to      Sink
	now     FrameTime
	tables  tables
	tracks  []*track
	by      map[uint16]*track
	session *sdp.Session // nil: it is not known yet
	read    int          // bytes before it was
	held    []heldPacket // until then

	stored func(t *track, unit []byte, at int64, dated bool) // takes units instead of the sink; see Read
	near   int64                                             // the first time is about that; 0: as it is

	known bool  // there is a clock
	last  int64 // the newest time, which does not go round
	first int64
}

type heldPacket struct {
	track int
	data  []byte
	at    FrameTime
}

// NewDemuxer makes one that gives what it finds to a sink.
func NewDemuxer(to Sink) *Demuxer { return &Demuxer{to: to} }

// Now is the moment of the packet that a Sink is given. It is for that one alone.
func (d *Demuxer) Now() FrameTime { return d.now }

// Take takes packets, of which each has 188 bytes. After an error nothing more comes.
func (d *Demuxer) Demux(b []byte) error {
	if d.session == nil && d.stored == nil {
		if d.read += len(b); d.read > patience {
			return d.settle()
		}
	}
	for len(b) >= size {
		if b[0] != 0x47 { // what is between two packets is no part of the stream
			n := bytes.IndexByte(b, 0x47)
			if n < 0 {
				return nil
			}
			b = b[n:]
			continue
		}
		if err := d.packet(b[:size]); err != nil {
			return err
		}
		b = b[size:]
	}
	return nil
}

// packet takes one. Those that say they are damaged, are encrypted or have no payload are left out.
func (d *Demuxer) packet(p []byte) error {
	if p[1]&0x80 != 0 || p[3]&0xc0 != 0 || p[3]&0x10 == 0 {
		return nil
	}
	pid, begins, data := uint16(p[1]&0x1f)<<8|uint16(p[2]), p[1]&0x40 != 0, p[header:]
	if p[3]&0x20 != 0 {
		if int(data[0]) >= len(data) {
			return nil
		}
		data = data[1+data[0]:]
	}
	if t := d.by[pid]; t != nil {
		d.add(t, p[3]&15, begins, data)
		return d.same(t)
	}
	if d.tables.take(pid, begins, data) {
		return d.choose()
	}
	return nil
}

// choose takes the tracks of a programme, once it is known which one is the first with pictures.
func (d *Demuxer) choose() error {
	chosen := d.tables.chosen()
	if chosen == nil {
		return nil
	}
	tracks, by := []*track(nil), map[uint16]*track{}
	hasVideo := false
	for _, e := range chosen {
		if t := d.newTrack(&e, len(tracks)); t != nil && len(tracks) < maxTracks {
			if t.maxUnit = maxOtherUnit; e.hasPictures() && !hasVideo {
				t.maxUnit, hasVideo = maxUnit, true
			}
			tracks, by[e.pid] = append(tracks, t), t
		}
	}
	if d.tracks == nil || d.stored != nil {
		d.close()
		d.tracks, d.by = tracks, by
		return nil
	}
	return d.goOn(tracks)
}

// goOn has each track go on with what another table says of it, or else with the next one of its codec. Languages may come and go, and so
// may AC-3, which neither browsers nor radios are given.
func (d *Demuxer) goOn(now []*track) error {
	for _, t := range slices.Concat(now, d.tracks) {
		if t.voice != ac3Sound && (!slices.ContainsFunc(now, t.alike) || !slices.ContainsFunc(d.tracks, t.alike)) {
			return ErrTracksChanged
		}
	}
	was := func(t *track) bool { return slices.ContainsFunc(d.tracks, t.isAt) }
	d.by = map[uint16]*track{}
	for _, old := range d.tracks {
		i := slices.IndexFunc(now, old.isAt)
		if i < 0 {
			i = slices.IndexFunc(now, func(t *track) bool { return old.alike(t) && !was(t) })
		}
		if i >= 0 {
			old.pid, d.by[now[i].pid] = now[i].pid, old
		}
	}
	return nil
}

// same fails if the sound that viewers have has become another one for half a second, as from stereo to 5.1. A few such frames may be
// damaged ones.
func (d *Demuxer) same(t *track) error {
	if t.others > 25 && d.stored == nil && t.voice != ac3Sound && t == d.tracks[slices.IndexFunc(d.tracks, t.alike)] {
		return ErrTracksChanged
	}
	return nil
}

// close ends all units.
func (d *Demuxer) close() {
	for _, t := range d.tracks {
		d.finish(t)
	}
}

// add takes a piece of a unit of pictures or sound. Where one is missing, the unit ends.
func (d *Demuxer) add(t *track, count byte, begins bool, data []byte) {
	if t.counts && count == t.count && !begins {
		return // sent twice
	}
	whole := !t.counts || count == (t.count+1)&15
	t.counts, t.count = true, count
	if !whole {
		t.holed = true
	}
	if begins {
		d.finish(t)
		t.unit, t.open, t.holed = append(t.unit[:0], data...), true, false
	} else if t.open && !t.holed {
		t.unit = append(t.unit, data...)
		t.holed = len(t.unit) >= t.maxUnit
	}
	if n := t.length(); n > 0 && len(t.unit) >= n {
		t.unit = t.unit[:n]
		d.finish(t)
	}
}

// Bounds of PES reassembly. A longer PES packet is truncated, as if its end were lost.
const (
	maxTracks    = 32       // further streams of a PMT are ignored
	maxUnit      = 16 << 20 // bytes, for the first video track; 8K keyframes are smaller
	maxOtherUnit = 2 << 20  // bytes, for every other track
)

// finish takes frames out of a unit that has come to its end.
func (d *Demuxer) finish(t *track) {
	if !t.open {
		return
	}
	t.open = false
	at, dated, data := readUnit(t.unit)
	if data == nil {
		return
	}
	if dated {
		if at, dated = d.date(t, at); !dated {
			return
		}
		t.early = t.lag()
	}
	if d.stored != nil {
		d.stored(t, data, at, dated)
		return
	}
	t.voice.frames(t, data, at, dated, d.give)
}

// date makes one time of the times of units, which have 33 bits. A unit whose time is far from the others is left out, for it is
// damaged, or of the clock before. When the first track has two of them in a row, or another one has many, the clock has jumped.
func (d *Demuxer) date(t *track, at int64) (when int64, ok bool) {
	if !d.known {
		if d.near > 0 {
			at = codec.UnwrapPTS(at, d.near)
		}
		d.known, d.last, d.first = true, at, at
		return at, true
	}
	at = codec.UnwrapPTS(at, d.last)
	if d.stored != nil {
		d.last = at
		return at, true
	}
	if off := at - d.last; off < jump && off > -jump && (!t.dated || at-t.last > -back) {
		t.odds, t.last, d.last = 0, at, max(d.last, at)
		return at, true
	}
	if off := at - t.odd; off > jump || off < -jump {
		t.odds = 0
	}
	t.odds, t.odd = t.odds+1, at
	enough := 100
	if t == d.tracks[0] {
		enough = 2
	}
	if t.odds < enough {
		return 0, false
	}
	d.last, t.last = at, at
	for _, o := range d.tracks {
		o.dated, o.odds, o.rest = false, 0, o.rest[:0]
	}
	d.begin()
	return at, true
}

// give passes on a packet, or holds it back until all tracks are known.
func (d *Demuxer) give(t *track, pkt []byte) {
	t.came = true
	if d.session != nil {
		d.pass(t.number, pkt, t.moment())
		return
	}
	d.held = append(d.held, heldPacket{t.number, bytes.Clone(pkt), t.moment()})
	if d.last-d.first > late || !slices.ContainsFunc(d.tracks, func(t *track) bool { return !t.came }) {
		d.settle() //nolint:errcheck // there is a track
	}
}

// pass gives the sink what viewers are told of.
func (d *Demuxer) pass(track int, pkt []byte, at FrameTime) {
	if d.session.Media[track].IsPlayable() {
		d.now = at
		d.to.Packet(track, pkt)
	}
}

// Flush says that all units have come to their end. Tracks that have not come by now are missing.
func (d *Demuxer) Flush() error {
	d.close()
	if d.session == nil {
		return d.settle()
	}
	return nil
}

// settle describes the tracks that have come.
func (d *Demuxer) settle() error {
	s, err := describe(d.tracks)
	if err != nil {
		return err
	}
	d.session = s
	d.begin()
	for _, h := range d.held {
		d.pass(h.track, h.data, h.at)
	}
	d.held = nil
	return nil
}

// begin tells the sink of a life of the source.
func (d *Demuxer) begin() {
	if d.session == nil {
		return
	}
	at := make([]uint32, len(d.tracks))
	for i, t := range d.tracks {
		at[i] = uint32(d.last * t.rate / 90000)
	}
	d.to.Begin(d.session, at)
}
