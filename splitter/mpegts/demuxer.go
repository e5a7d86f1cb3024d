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
	probeSize = 4 << 20
	// late is how long tracks are waited for that their table has, in ticks of 90 kHz.
	probeTimeout = 2 * 90000
	// jump is by how far the times of units may differ, in ticks of 90 kHz. More is another clock.
	maxPTSJump = 10 * 90000
	// back is by how far they may go back in a track, for the sake of B-frames.
	maxPTSRegression = 90000
)

// A Demuxer takes one programme of a transport stream apart: the first one with pictures. What is damaged it leaves out. It is
// for one goroutine.
type Demuxer struct {
	// Most is how long the payload of a packet is, in bytes. It is set before anything is taken; 0: it is for outputs of this machine.
	Most int

	sink    Sink
	now     FrameTime
	psi     psiParser
	tracks  []*demuxTrack
	byPID   map[uint16]*demuxTrack
	session *sdp.Session // nil: it is not known yet
	probed  int          // bytes before it was
	held    []heldPacket // until then

	onPES func(t *demuxTrack, unit []byte, at int64, hasPTS bool) // takes units instead of the sink; see Read
	near  int64                                                   // the first time is about that; 0: as it is

	hasClock bool  // there is a clock
	lastPTS  int64 // the newest time, which does not go round
	firstPTS int64
}

type heldPacket struct {
	track int
	data  []byte
	at    FrameTime
}

// NewDemuxer makes one that gives what it finds to a sink.
func NewDemuxer(to Sink) *Demuxer { return &Demuxer{sink: to} }

// Now is the moment of the packet that a Sink is given. It is for that one alone.
func (d *Demuxer) Now() FrameTime { return d.now }

// Take takes packets, of which each has 188 bytes. After an error nothing more comes.
func (d *Demuxer) Demux(b []byte) error {
	if d.session == nil && d.onPES == nil {
		if d.probed += len(b); d.probed > probeSize {
			return d.finishProbing()
		}
	}
	for len(b) >= packetSize {
		if b[0] != 0x47 { // what is between two packets is no part of the stream
			n := bytes.IndexByte(b, 0x47)
			if n < 0 {
				return nil
			}
			b = b[n:]
			continue
		}
		if err := d.demuxPacket(b[:packetSize]); err != nil {
			return err
		}
		b = b[packetSize:]
	}
	return nil
}

// packet takes one. Those that say they are damaged, are encrypted or have no payload are left out.
func (d *Demuxer) demuxPacket(p []byte) error {
	if p[1]&0x80 != 0 || p[3]&0xc0 != 0 || p[3]&0x10 == 0 {
		return nil
	}
	pid, begins, data := uint16(p[1]&0x1f)<<8|uint16(p[2]), p[1]&0x40 != 0, p[headerSize:]
	if p[3]&0x20 != 0 {
		if int(data[0]) >= len(data) {
			return nil
		}
		data = data[1+data[0]:]
	}
	if t := d.byPID[pid]; t != nil {
		d.addPayload(t, p[3]&15, begins, data)
		return d.checkAudioFormat(t)
	}
	if d.psi.consume(pid, begins, data) {
		return d.selectTracks()
	}
	return nil
}

// choose takes the tracks of a programme, once it is known which one is the first with pictures.
func (d *Demuxer) selectTracks() error {
	chosen := d.psi.selected()
	if chosen == nil {
		return nil
	}
	tracks, by := []*demuxTrack(nil), map[uint16]*demuxTrack{}
	hasVideo := false
	for _, e := range chosen {
		if t := d.newTrack(&e, len(tracks)); t != nil && len(tracks) < maxTracks {
			if t.maxPES = maxOtherPES; e.isVideo() && !hasVideo {
				t.maxPES, hasVideo = maxVideoPES, true
			}
			tracks, by[e.pid] = append(tracks, t), t
		}
	}
	if d.tracks == nil || d.onPES != nil {
		d.finishAll()
		d.tracks, d.byPID = tracks, by
		return nil
	}
	return d.remapTracks(tracks)
}

// goOn has each track go on with what another table says of it, or else with the next one of its codec. Languages may come and go, and so
// may AC-3, which neither browsers nor radios are given.
func (d *Demuxer) remapTracks(now []*demuxTrack) error {
	for _, t := range slices.Concat(now, d.tracks) {
		if t.format != ac3Format && (!slices.ContainsFunc(now, t.hasSameCodec) || !slices.ContainsFunc(d.tracks, t.hasSameCodec)) {
			return ErrTracksChanged
		}
	}
	was := func(t *demuxTrack) bool { return slices.ContainsFunc(d.tracks, t.isSameStream) }
	d.byPID = map[uint16]*demuxTrack{}
	for _, old := range d.tracks {
		i := slices.IndexFunc(now, old.isSameStream)
		if i < 0 {
			i = slices.IndexFunc(now, func(t *demuxTrack) bool { return old.hasSameCodec(t) && !was(t) })
		}
		if i >= 0 {
			old.pid, d.byPID[now[i].pid] = now[i].pid, old
		}
	}
	return nil
}

// same fails if the sound that viewers have has become another one for half a second, as from stereo to 5.1. A few such frames may be
// damaged ones.
func (d *Demuxer) checkAudioFormat(t *demuxTrack) error {
	if t.mismatches > 25 && d.onPES == nil && t.format != ac3Format && t == d.tracks[slices.IndexFunc(d.tracks, t.hasSameCodec)] {
		return ErrTracksChanged
	}
	return nil
}

// close ends all units.
func (d *Demuxer) finishAll() {
	for _, t := range d.tracks {
		d.finishPES(t)
	}
}

// add takes a piece of a unit of pictures or sound. Where one is missing, the unit ends.
func (d *Demuxer) addPayload(t *demuxTrack, count byte, begins bool, data []byte) {
	if t.hasContinuity && count == t.continuity && !begins {
		return // sent twice
	}
	whole := !t.hasContinuity || count == (t.continuity+1)&15
	t.hasContinuity, t.continuity = true, count
	if !whole {
		t.truncated = true
	}
	if begins {
		d.finishPES(t)
		t.pes, t.open, t.truncated = append(t.pes[:0], data...), true, false
	} else if t.open && !t.truncated {
		t.pes = append(t.pes, data...)
		t.truncated = len(t.pes) >= t.maxPES
	}
	if n := t.declaredLength(); n > 0 && len(t.pes) >= n {
		t.pes = t.pes[:n]
		d.finishPES(t)
	}
}

// Bounds of PES reassembly. A longer PES packet is truncated, as if its end were lost.
const (
	maxTracks   = 32       // further streams of a PMT are ignored
	maxVideoPES = 16 << 20 // bytes, for the first video track; 8K keyframes are smaller
	maxOtherPES = 2 << 20  // bytes, for every other track
)

// finish takes frames out of a unit that has come to its end.
func (d *Demuxer) finishPES(t *demuxTrack) {
	if !t.open {
		return
	}
	t.open = false
	at, hasPTS, data := parsePES(t.pes)
	if data == nil {
		return
	}
	if hasPTS {
		if at, hasPTS = d.unwrapPTS(t, at); !hasPTS {
			return
		}
		t.dtsOffset = t.ptsOffset()
	}
	if d.onPES != nil {
		d.onPES(t, data, at, hasPTS)
		return
	}
	t.format.packetize(t, data, at, hasPTS, d.emit)
}

// date makes one time of the times of units, which have 33 bits. A unit whose time is far from the others is left out, for it is
// damaged, or of the clock before. When the first track has two of them in a row, or another one has many, the clock has jumped.
func (d *Demuxer) unwrapPTS(t *demuxTrack, at int64) (when int64, ok bool) {
	if !d.hasClock {
		if d.near > 0 {
			at = codec.UnwrapPTS(at, d.near)
		}
		d.hasClock, d.lastPTS, d.firstPTS = true, at, at
		return at, true
	}
	at = codec.UnwrapPTS(at, d.lastPTS)
	if d.onPES != nil {
		d.lastPTS = at
		return at, true
	}
	if off := at - d.lastPTS; off < maxPTSJump && off > -maxPTSJump && (!t.hasPTS || at-t.lastPTS > -maxPTSRegression) {
		t.outliers, t.lastPTS, d.lastPTS = 0, at, max(d.lastPTS, at)
		return at, true
	}
	if off := at - t.lastOutlier; off > maxPTSJump || off < -maxPTSJump {
		t.outliers = 0
	}
	t.outliers, t.lastOutlier = t.outliers+1, at
	enough := 100
	if t == d.tracks[0] {
		enough = 2
	}
	if t.outliers < enough {
		return 0, false
	}
	d.lastPTS, t.lastPTS = at, at
	for _, o := range d.tracks {
		o.hasPTS, o.outliers, o.partialFrame = false, 0, o.partialFrame[:0]
	}
	d.beginEpoch()
	return at, true
}

// give passes on a packet, or holds it back until all tracks are known.
func (d *Demuxer) emit(t *demuxTrack, pkt []byte) {
	t.hasFrames = true
	if d.session != nil {
		d.deliver(t.index, pkt, t.frameTime())
		return
	}
	d.held = append(d.held, heldPacket{t.index, bytes.Clone(pkt), t.frameTime()})
	if d.lastPTS-d.firstPTS > probeTimeout || !slices.ContainsFunc(d.tracks, func(t *demuxTrack) bool { return !t.hasFrames }) {
		d.finishProbing() //nolint:errcheck // there is a track
	}
}

// pass gives the sink what viewers are told of.
func (d *Demuxer) deliver(track int, pkt []byte, at FrameTime) {
	if d.session.Media[track].IsPlayable() {
		d.now = at
		d.sink.Packet(track, pkt)
	}
}

// Flush says that all units have come to their end. Tracks that have not come by now are missing.
func (d *Demuxer) Flush() error {
	d.finishAll()
	if d.session == nil {
		return d.finishProbing()
	}
	return nil
}

// settle describes the tracks that have come.
func (d *Demuxer) finishProbing() error {
	s, err := describe(d.tracks)
	if err != nil {
		return err
	}
	d.session = s
	d.beginEpoch()
	for _, h := range d.held {
		d.deliver(h.track, h.data, h.at)
	}
	d.held = nil
	return nil
}

// begin tells the sink of a life of the source.
func (d *Demuxer) beginEpoch() {
	if d.session == nil {
		return
	}
	at := make([]uint32, len(d.tracks))
	for i, t := range d.tracks {
		at[i] = uint32(d.lastPTS * t.rate / 90000)
	}
	d.sink.Begin(d.session, at)
}
