package mpegts

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/internal/format/codec"
)

// A Sink receives the elementary streams of a transport stream as RTP tracks.
type Sink interface {
	// Begin announces the tracks, and each track's RTP timestamp at one common instant. It is called again after a
	// timestamp discontinuity, as if a new source with the same tracks had started.
	Begin(s *sdp.Session, at []uint32)
	// Packet delivers an RTP packet, which is valid only during the call.
	Packet(track int, pkt []byte)
}

// A FrameTime holds a frame's DTS (Decoded) and PTS (Shown) as times since zero on the stream's clock. They continue
// past the 33-bit wraparound.
type FrameTime struct{ Decoded, Shown time.Duration }

// Errors returned by a Demuxer.
var (
	ErrTracksChanged     = errors.New("the stream's tracks have changed")
	ErrNoSupportedTracks = errors.New("the transport stream has no supported tracks, or is encrypted")
)

const (
	// probeSize is how many bytes of input may pass before the PMT and the first frame of each track.
	probeSize = 4 << 20
	// probeTimeout is how long to wait for the first frame of a track in the PMT, in 90 kHz ticks.
	probeTimeout = 2 * 90000
	// maxPTSJump is the largest PTS difference between PES packets that is not a discontinuity, in 90 kHz ticks.
	maxPTSJump = 10 * 90000
	// maxPTSRegression is how far the PTS may go back within a track, as it does with B-frames, in 90 kHz ticks.
	maxPTSRegression = 90000
)

// A Demuxer converts one program of a transport stream to RTP tracks: the first program with video, or else the first.
// It skips damaged data. It is not safe for concurrent use.
type Demuxer struct {
	// Most is the largest RTP payload in bytes. Set it before the first input. The default, 60000, suits only consumers
	// in this process.
	Most int

	sink    Sink
	now     FrameTime
	psi     psiParser
	tracks  []*demuxTrack
	byPID   map[uint16]*demuxTrack
	session *sdp.Session     // nil while probing
	probed  int              // bytes read while probing
	held    []bufferedPacket // output held back while probing

	// onPES, if set, receives the PES payloads, and the sink gets no packets. Read uses it.
	onPES func(t *demuxTrack, unit []byte, at int64, hasPTS bool)
	// near, if positive, is a time in 90 kHz ticks. The first 33-bit PTS is unwrapped to the value closest to it.
	near int64

	hasClock bool  // a PTS has been seen
	lastPTS  int64 // the newest PTS, unwrapped
	firstPTS int64
}

type bufferedPacket struct {
	track int
	data  []byte
	at    FrameTime
}

// NewDemuxer returns a demuxer that delivers to a sink.
func NewDemuxer(to Sink) *Demuxer { return &Demuxer{sink: to} }

// Now returns the times of the frame whose packet is being delivered. Call it only from Sink.Packet.
func (d *Demuxer) Now() FrameTime { return d.now }

// Demux consumes whole 188-byte packets. After an error, the demuxer must not be used again.
func (d *Demuxer) Demux(b []byte) error {
	if d.session == nil && d.onPES == nil {
		if d.probed += len(b); d.probed > probeSize {
			return d.finishProbing()
		}
	}
	for len(b) >= packetSize {
		if b[0] != 0x47 { // skip to the next sync byte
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

// demuxPacket handles one TS packet. It ignores packets that are flagged as errored, are scrambled, or have no payload.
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
	if d.psi.consume(p) {
		return d.selectTracks()
	}
	return nil
}

// selectTracks sets up the tracks after a PSI change, once the program can be selected.
func (d *Demuxer) selectTracks() error {
	chosen := d.psi.selected()
	if chosen == nil {
		return nil
	}
	tracks, by := []*demuxTrack(nil), map[uint16]*demuxTrack{}
	hasVideo := false
	for _, e := range withMainAudio(chosen) {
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

// remapTracks applies a changed PMT. Each track continues on its PID, or else on a new PID with the same codec. Extra
// languages may come and go, and so may AC-3, which browser and radio outputs do not use. Any other change is an error.
func (d *Demuxer) remapTracks(now []*demuxTrack) error {
	for _, t := range slices.Concat(now, d.tracks) {
		if !t.format.isOptional() &&
			(!slices.ContainsFunc(now, t.hasSameCodec) || !slices.ContainsFunc(d.tracks, t.hasSameCodec)) {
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

// finishAll ends the current PES packet of every track.
func (d *Demuxer) finishAll() {
	for _, t := range d.tracks {
		d.finishPES(t)
	}
}

// addPayload appends a TS payload to a track's PES packet. A continuity counter gap truncates the PES packet.
func (d *Demuxer) addPayload(t *demuxTrack, count byte, begins bool, data []byte) {
	if t.hasContinuity && count == t.continuity && !begins {
		return // a duplicate packet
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

// finishPES parses a track's current PES packet and emits its frames.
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

// unwrapPTS extends a 33-bit PTS to 64 bits. It rejects a PTS that is far from the others, as damaged or left over from
// before a discontinuity. Two consistent outliers in a row on the first track, or 100 on another, are a discontinuity
// and start a new epoch.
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

// emit passes an RTP packet to the sink. While the demuxer still waits for the first frame of each track, it queues the
// packet instead.
func (d *Demuxer) emit(t *demuxTrack, pkt []byte) {
	t.hasFrames = true
	if d.session != nil {
		d.deliver(t.index, pkt, t.frameTime())
		return
	}
	d.held = append(d.held, bufferedPacket{t.index, bytes.Clone(pkt), t.frameTime()})
	if d.lastPTS-d.firstPTS > probeTimeout || !slices.ContainsFunc(d.tracks, func(t *demuxTrack) bool {
		return !t.hasFrames
	}) {
		d.finishProbing() //nolint:errcheck // cannot fail, since t has frames
	}
}

// deliver passes an RTP packet to the sink, unless its track had sent no frame by the time the SDP was built.
func (d *Demuxer) deliver(track int, pkt []byte, at FrameTime) {
	if d.session.Media[track].IsPlayable() {
		d.now = at
		d.sink.Packet(track, pkt)
	}
}

// Flush ends all pending PES packets and ends probing. Tracks without a frame so far are marked as missing.
func (d *Demuxer) Flush() error {
	d.finishAll()
	if d.session == nil {
		return d.finishProbing()
	}
	return nil
}

// finishProbing builds the SDP for the tracks found so far, and delivers the held packets.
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

// beginEpoch calls Sink.Begin with each track's current RTP timestamp. It does nothing while the demuxer is still
// discovering the tracks.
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
