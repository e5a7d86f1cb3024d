package mpegts

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A Sink receives the elementary streams of a transport stream as RTP tracks.
type Sink interface {
	// Begin announces the tracks, and each track's RTP timestamp at one common instant. It is called again after a
	// timestamp discontinuity, as if a new source with the same tracks had started.
	Begin(s *sdp.Session, at []uint32)
	// Packet delivers an RTP packet, which is valid only during the call.
	Packet(track int, pkt []byte)
}

// A TrackSink is a Sink that can follow a growing list of tracks. Only such a sink gets supplementary audio, audio that
// starts late, and the sparse tracks: teletext subtitles as WebVTT, SCTE-35 and ID3.
type TrackSink interface {
	Sink
	// SetTracks announces that a track has been appended to the SDP, or resumes after a pause. at is as for Begin, but
	// for an instant that is elapsed later than that of the last Begin.
	SetTracks(s *sdp.Session, at []uint32, elapsed time.Duration)
}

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
	// furtherTimeout is how long to wait for further audio once the main tracks have frames, in 90 kHz ticks. It spans
	// the usual PES packet, so that a viewer who opens the stream can get any language.
	furtherTimeout = 90000 * 3 / 10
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
	// EmptyTrackTimeout, if positive, is how much of the stream may pass without a packet of a track in the PMT before
	// the demuxer begins without it. The default is 2 s. If the main audio or video track appears after all, Demux then
	// returns ErrTracksChanged.
	EmptyTrackTimeout time.Duration
	// Warn, if set, is called with one of a few fixed texts whenever a marker is left out, or text may be garbled.
	Warn func(text string)
	// Declared is what is known of the stream beside its PMT, as from a playlist: Captions and BitRate for the first
	// video track, and Language, Label and IsDefault for the first audio track.
	Declared media.Track

	sink      Sink
	trackSink TrackSink     // the same, or nil
	keepsAll  bool          // the tracks include supplementary audio and sparse ones
	pts, dts  time.Duration // see Times
	psi       psiParser
	tracks    []*trackDemuxState
	byPID     map[uint16]*trackDemuxState // the video and audio of the current PMT
	sparse    []*trackDemuxState          // its sparse tracks, which may share a PID
	external  []*trackDemuxState          // see AddExternalTrack
	session   *sdp.Session                // nil while probing
	probed    int                         // bytes read while probing
	held      []bufferedPacket            // output held back while probing

	candidates []*trackDemuxState // sparse tracks that the PMT may have failed to announce

	hasLateTrack bool
	sparseRate   int64 // the clock rate of sparse tracks, once probing has ended

	// collector, if set, receives the frames instead of the sink. readStreams uses it.
	collector *frameCollector
	// near, if positive, is a time in 90 kHz ticks. The first 33-bit PTS is unwrapped to the value closest to it.
	near int64

	hasClock bool  // a PTS has been seen
	lastPTS  int64 // the newest PTS, unwrapped
	firstPTS int64
	readyPTS int64 // lastPTS when the main tracks first had frames; 0 before
	epochPTS int64 // lastPTS at the last call of Sink.Begin
}

type bufferedPacket struct {
	track    *trackDemuxState
	data     []byte
	pts, dts time.Duration
}

// NewDemuxer returns a demuxer that delivers to a sink.
func NewDemuxer(to Sink) *Demuxer {
	trackSink, keepsAll := to.(TrackSink)
	return &Demuxer{sink: to, trackSink: trackSink, keepsAll: keepsAll}
}

// Times returns the times of the frame whose packet is being delivered, since zero on the stream's clock. They continue
// past the 33-bit wraparound. Call it only from Sink.Packet.
func (d *Demuxer) Times() (pts, dts time.Duration) { return d.pts, d.dts }

// HasLateTrack reports whether the main audio or video track has appeared after the demuxer began without it.
func (d *Demuxer) HasLateTrack() bool { return d.hasLateTrack }

// Demux consumes whole 188-byte packets. After an error, the demuxer must not be used again.
func (d *Demuxer) Demux(b []byte) error {
	if d.session == nil && d.collector == nil {
		if d.probed += len(b); d.probed > probeSize {
			if err := d.finishProbing(); err != nil {
				return err
			}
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

// demuxPacket handles one TS packet. It ignores packets that are flagged as errored, are scrambled or are malformed.
func (d *Demuxer) demuxPacket(p []byte) error {
	if p[1]&0x80 != 0 || p[3]&0xc0 != 0 || p[3]&0x20 != 0 && p[4] >= payloadSize {
		return nil
	}
	if d.session == nil && codec.TSStartsUnit(p) && d.psi.correctVideoType(p) {
		d.selectTracks() //nolint:errcheck // cannot fail while probing
	}
	if t := d.byPID[pidOf(p)]; t != nil {
		if t.format == unlabeledFormat && !t.hasFrames {
			d.demuxSparse(p)
		}
		d.addPacket(t, p)
		if t.borrower != nil {
			t = t.borrower
			d.addPacket(t, p)
		}
		if d.hasLateTrack && d.EmptyTrackTimeout > 0 {
			return ErrTracksChanged
		}
		return d.checkAudioFormat(t)
	}
	if pidOf(p) == patPID {
		for _, t := range d.tracks {
			t.pes.counter.mayRestart = p[3]&15 <= 1
		}
	}
	d.demuxSparse(p)
	if d.psi.consume(p) {
		return d.selectTracks()
	}
	return nil
}

// flushAll emits the frames that every track still buffers.
func (d *Demuxer) flushAll() {
	for _, t := range d.tracks {
		d.flushTrack(t)
	}
}

func (d *Demuxer) flushTrack(t *trackDemuxState) {
	if t.video != nil {
		t.video.flush()
	} else {
		d.flushAudio(t)
	}
	if t.sparse.teletext != nil {
		t.sparse.teletext.Flush()
	}
}

// Bounds of frame reassembly. A larger frame counts as lost.
const (
	maxTracks     = 32       // further streams of a PMT are ignored
	maxVideoFrame = 16 << 20 // bytes, for the first video track; 8K keyframes are smaller
	maxOtherFrame = 2 << 20  // bytes, for every other video track
)

// isPlausible reports whether an unwrapped PTS continues its track, and is near those of the others.
func (d *Demuxer) isPlausible(t *trackDemuxState, at int64) bool {
	off := at - d.lastPTS
	return off < maxPTSJump && off > -maxPTSJump && (!t.hasPTS || at-t.lastPTS > -maxPTSRegression)
}

// clockTrack returns the track whose discontinuities start an epoch: the first video track that has frames, or else the
// first track.
func (d *Demuxer) clockTrack() *trackDemuxState {
	i := slices.IndexFunc(d.tracks, func(t *trackDemuxState) bool { return t.video != nil && t.hasFrames })
	return d.tracks[max(i, 0)]
}

// unwrapPTS extends a 33-bit PTS to 64 bits. It rejects a PTS that is far from the others, as damaged or left over from
// before a discontinuity. Two consistent outliers in a row on the clockTrack, or 100 on another main track, are a
// discontinuity and start a new epoch.
func (d *Demuxer) unwrapPTS(t *trackDemuxState, at int64) (when int64, ok bool) {
	if !d.hasClock {
		if d.near > 0 {
			at = codec.UnwrapPTS(at, d.near)
		}
		d.hasClock, d.lastPTS, d.firstPTS, t.lastPTS = true, at, at, at
		return at, true
	}
	at = codec.UnwrapPTS(at, d.lastPTS)
	if d.collector != nil {
		d.lastPTS = at
		return at, true
	}
	if d.isPlausible(t, at) {
		if t.isFurther && t.hasFrames && max(at-t.lastPTS, t.lastPTS-at) > maxPTSJump {
			d.announceTracks()
		}
		t.outliers, t.lastPTS, d.lastPTS = 0, at, max(d.lastPTS, at)
		return at, true
	}
	if off := at - t.lastOutlier; off > maxPTSJump || off < -maxPTSJump {
		t.outliers = 0
	}
	t.outliers, t.lastOutlier = t.outliers+1, at
	enough := 100
	if t == d.clockTrack() {
		enough = 2
	}
	if t.outliers < enough || t.isFurther {
		return 0, false
	}
	d.lastPTS, t.lastPTS = at, at
	for _, o := range d.tracks {
		o.hasPTS, o.outliers, o.partialFrame = false, 0, o.partialFrame[:0]
		o.sparse.recent = nil
	}
	for _, o := range d.external {
		o.sparse.recent = nil
	}
	d.beginEpoch()
	return at, true
}

// emit passes an RTP packet to the sink. While the demuxer still waits for the first frame of each track, it queues the
// packet instead.
func (d *Demuxer) emit(t *trackDemuxState, pkt []byte) {
	pts := rtp.Duration(t.pts, t.rate)
	dts := pts - duration(t.dtsOffset)
	if !t.hasFrames || t.firstDTS == 0 {
		t.hasFrames, t.firstDTS = true, dts
	}
	if d.session != nil {
		d.deliver(t, pkt, pts, dts)
		return
	}
	d.held = append(d.held, bufferedPacket{t, bytes.Clone(pkt), pts, dts})
	if !d.awaitsTracks(dts - t.firstDTS) {
		d.finishProbing() //nolint:errcheck // cannot fail, since t has frames
	}
}

// awaitsTracks reports whether probing goes on, after a track has had frames for the given time.
func (d *Demuxer) awaitsTracks(elapsed time.Duration) bool {
	if d.lastPTS-d.firstPTS > probeTimeout {
		return false
	}
	awaitsEmpty, lacksFurther := d.EmptyTrackTimeout <= 0 || elapsed < d.EmptyTrackTimeout, false
	for _, t := range d.tracks {
		switch {
		case t.hasFrames, t.isSparse():
		case !awaitsEmpty && t.pes.counter.payload == nil:
		case t.isFurther:
			lacksFurther = true
		default:
			return true
		}
	}
	d.readyPTS = cmp.Or(d.readyPTS, d.lastPTS)
	return lacksFurther && d.lastPTS-d.readyPTS < furtherTimeout
}

// deliver passes an RTP packet to the sink, unless its track cannot be in the SDP.
func (d *Demuxer) deliver(t *trackDemuxState, pkt []byte, pts, dts time.Duration) {
	isDescribed := t.index != notDescribed && d.session.Media[t.index].IsPlayable()
	if !isDescribed && !d.admitLateTrack(t) {
		return
	}
	d.pts, d.dts = pts, dts
	d.sink.Packet(t.index, pkt)
}

// admitLateTrack handles a frame of a track that had none when the SDP was built. It reports whether it has added the
// track, which it can do only for further audio.
func (d *Demuxer) admitLateTrack(t *trackDemuxState) bool {
	isAlike := func(m sdp.Media) bool { return m.Type == string(t.format.Kind) && m.IsPlayable() }
	switch earlier := d.session.Media[:min(t.index, len(d.session.Media))]; {
	case !slices.ContainsFunc(earlier, isAlike):
		d.hasLateTrack = true
	case t.isAudio() && d.keepsAll:
		d.extendSDP(t)
		return true
	}
	return false
}

// extendSDP appends a track to the SDP, and announces it. A section in which the track was missing stays.
func (d *Demuxer) extendSDP(t *trackDemuxState) {
	d.appendSection(t)
	d.announceTracks()
}

func (d *Demuxer) announceTracks() {
	if d.trackSink != nil && d.session != nil {
		d.trackSink.SetTracks(d.session, d.timestamps(), duration(d.lastPTS-d.epochPTS))
	}
}

func (d *Demuxer) appendSection(t *trackDemuxState) {
	if t.isSparse() {
		t.track.ClockRate = int(d.sparseRate)
	}
	s := *d.session
	t.index, s.Media = len(s.Media), append(slices.Clip(s.Media), mediaSection(t.labeled()))
	d.session = &s
}

// Flush emits the buffered frames and ends probing. Tracks without a frame so far are marked as missing.
func (d *Demuxer) Flush() error {
	d.flushAll()
	if d.session == nil {
		return d.finishProbing()
	}
	return nil
}

// FlushCompleteFrames emits the buffered video frames that are known to be whole. Unlike Flush, it suits input that may
// have been cut off, or may continue.
func (d *Demuxer) FlushCompleteFrames() {
	for _, t := range d.tracks {
		if t.video != nil && t.pes.hasEnded() && !t.video.spansPES {
			t.video.flush()
			t.pes.inPayload = false
		}
	}
}

// finishProbing builds the SDP for the tracks found so far, and delivers the held packets.
func (d *Demuxer) finishProbing() error {
	timed := slices.DeleteFunc(slices.Clone(d.tracks), (*trackDemuxState).isSparse)
	d.applyDeclared()
	s, err := describe(timed)
	if err != nil {
		return err
	}
	d.session, d.sparseRate = s, sparseClockRate(timed)
	for _, t := range slices.Concat(d.sparse, d.external) {
		d.appendSection(t)
	}
	d.beginEpoch()
	for _, h := range d.held {
		if h.track.isSparse() || slices.Contains(d.external, h.track) {
			d.deliverSparse(h.track, h.data)
		} else {
			d.deliver(h.track, h.data, h.pts, h.dts)
		}
	}
	d.held = nil
	return nil
}

func (d *Demuxer) applyDeclared() {
	if i := slices.IndexFunc(d.tracks, func(t *trackDemuxState) bool { return t.video != nil }); i >= 0 {
		t := &d.tracks[i].track
		t.Captions, t.BitRate = cmp.Or(d.Declared.Captions, t.Captions), d.Declared.BitRate
	}
	if i := slices.IndexFunc(d.tracks, (*trackDemuxState).isAudio); i >= 0 {
		t := &d.tracks[i].track
		t.Language, t.Label, t.IsDefault = d.Declared.Language, d.Declared.Label, d.Declared.IsDefault
	}
}

// beginEpoch calls Sink.Begin with each track's current RTP timestamp. It does nothing while the demuxer is still
// discovering the tracks.
func (d *Demuxer) beginEpoch() {
	if d.session == nil {
		return
	}
	d.epochPTS = d.lastPTS
	d.sink.Begin(d.session, d.timestamps())
}

// timestamps returns the current RTP timestamp for each section of the SDP.
func (d *Demuxer) timestamps() []uint32 {
	at := make([]uint32, len(d.session.Media))
	for i := range at {
		at[i] = uint32(codec.Rescale(d.lastPTS, 90000, d.session.Media[i].ClockRate))
	}
	return at
}
