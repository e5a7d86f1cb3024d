package flv

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/timeline"
)

const (
	// maxHeld bounds the frames that wait for Describe, in bytes. Each counts for frameOverhead more than its size.
	maxHeld       = 8 << 20
	frameOverhead = 128
	// maxConfig is the size of the largest codec configuration that is used, in bytes.
	maxConfig = 16 << 10
	// maxPayload is the RTP payload size that fits in the MTU of all common paths.
	maxPayload = 1400
)

var (
	// ErrTracksChanged is returned by Demuxer.Flush if a track has been added, has changed its format, or was
	// expected in vain.
	ErrTracksChanged = errors.New("the tracks have changed")
	// ErrNoTrack is wrapped by Demuxer.Describe if frames arrive, but none that can be used.
	ErrNoTrack = errors.New("no supported track")
)

// A Sink receives the RTP of a Demuxer. A track is an index into the media of its SDP.
type Sink interface {
	Packet(track int, pkt []byte, now time.Time)
	Report(track int, ntp uint64, ts uint32)
}

// A Demuxer converts tags to RTP. Its caller follows each Write with Describe until that returns an SDP, and from then
// on with Flush. It skips whatever it does not understand. The zero value is ready to use.
//
// Metadata is only a hint: encoders omit it, omit tracks from it, and announce tracks that they never send.
type Demuxer struct {
	// Expected is the SDP that viewers already have, or nil. A track of it that is yet to start is described as it is
	// there, so that they can continue. If that track has not started within ExpectedTimeout, the tracks change.
	Expected        *sdp.Session
	ExpectedTimeout time.Duration
	// OnMissing, if set, receives the result of Missing if a track is left out after Describe, once for each track.
	OnMissing func(reason string)
	// Warn, if set, receives a fixed text every few seconds while a track other than the default ones is left out.
	Warn func(text string)
	// OnReplay, if set, is called at a keyframe that was the last one of the previous connection; see Follow.
	OnReplay func()

	video, audio track    // the default tracks
	further      []*track // the other tracks, by ID
	warnedAt     map[string]time.Time
	hasMetadata  bool
	isDescribed  bool
	isReported   bool      // the sink has had sender reports
	firstFrame   time.Time // when it arrived
	waitLimit    time.Time // when Describe stops waiting for further tracks at the latest; may be zero

	hasTime  bool
	lastTime uint32        // of the last tag with a frame
	at       time.Duration // the same, without wraps

	gop         gopID
	previousGOP gopID    // the last one of the previous connection
	previous    *Demuxer // see Follow; nil after the first video frame

	held      []frame
	heldBytes int
	output    packetOutput
}

// A packetOutput passes the packets of frames to a sink, without the allocation of a closure for each frame.
type packetOutput struct {
	to    Sink
	track int
	now   time.Time
	emit  func(pkt []byte)
}

func (o *packetOutput) write(f *frame, to Sink, now time.Time) {
	if o.emit == nil {
		o.emit = func(pkt []byte) { o.to.Packet(o.track, pkt, o.now) }
	}
	o.to, o.track, o.now = to, f.track.index, now
	f.write(o.emit)
}

// A track is what is known of one video or audio track of a stream.
type track struct {
	id          int     // in Enhanced RTMP
	typ         TagType // set for a further track
	isAnnounced bool
	declared    declaration
	format      *trackFormat // nil until it is known
	unusable    fourCC       // the codec of the last frame, if that had no format
	isWarnedOf  bool         // Missing has reported it as unusable
	adts        codec.ADTSConfig

	described *trackFormat // as in the SDP; nil if it is not there
	isAwaited bool         // described comes from Demuxer.Expected
	index     int
	out       frames.Packetizer
	next      uint32 // the RTP timestamp after the last audio frame
	hasNext   bool
	jitter    timeline.AudioJitterFilter

	lastDTS     time.Duration // of the last frame that has been passed on
	isRepeating bool          // frames up to lastDTS are left out
}

// A frame is a packet that waits for Flush.
type frame struct {
	packet
	track  *track
	format *trackFormat
	dts    time.Duration
}

// Write takes the next tag, which arrived at now. t.Body must stay unchanged until the next Write.
func (d *Demuxer) Write(t Tag, now time.Time) {
	write := func(p packet) { d.writePacket(t, p, now) }
	switch t.Type {
	case Video:
		parseVideo(t.Body, write)
	case Audio:
		parseAudio(t.Body, write)
	case Data:
		d.readMetadata(DecodeAMF(t.Body))
	}
}

func (d *Demuxer) writePacket(t Tag, p packet, now time.Time) {
	if p.kind != packetFrame && !p.isConfig() {
		return
	}
	of := d.trackOf(t.Type, p.trackID)
	if of == nil || len(p.data) == 0 {
		return
	}
	if p.isConfig() { // its time means nothing: ffmpeg sends 0
		if len(p.data) <= maxConfig {
			of.configure(t.Type, &p)
		}
		return
	}
	if d.firstFrame.IsZero() {
		d.firstFrame = now
	}
	dts := d.unwrap(t.Time)
	if p.codec == aac && codec.HasADTSSync(p.data) {
		d.holdADTS(of, p, dts)
		return
	}
	of.configure(t.Type, &p)
	d.hold(of, p, dts)
}

// hold keeps a frame for Flush, if it can be used.
func (d *Demuxer) hold(of *track, p packet, dts time.Duration) {
	if of.id != 0 && d.isLeftOut(of) {
		return
	}
	if of.format == nil {
		d.warnOfMissing(of)
		return
	}
	if d.heldBytes > maxHeld {
		return
	}
	if !d.isDescribed {
		p.data = bytes.Clone(p.data)
	}
	d.held = append(d.held, frame{p, of, of.format, dts})
	d.heldBytes += len(p.data) + frameOverhead
}

// holdADTS holds the AAC frames of a packet on which the encoder has left ADTS headers. These replace a sequence header
// that is missing or differs from them.
func (d *Demuxer) holdADTS(of *track, p packet, dts time.Duration) {
	const frameSamples = 1024
	for rest := p.data; ; {
		_, _, size := codec.ParseADTS(rest)
		if size == 0 || size > len(rest) {
			return
		}
		before := of.adts
		blocks := of.adts.Split(nil, rest[:size])
		isConfigured := of.format != nil && of.format.codec == aac
		if !isConfigured || of.adts != before {
			of.format, of.unusable = aacFormat(of.adts.Config()), ""
		}
		for _, block := range blocks {
			p.data = block
			d.hold(of, p, dts)
			dts += rtp.Duration(frameSamples, of.adts.SampleRate())
		}
		rest = rest[size:]
	}
}

// configure updates the track's format if p is a configuration, or a frame of another codec.
func (t *track) configure(typ TagType, p *packet) {
	isSameCodec := t.format != nil && t.format.codec == p.codec
	var f *trackFormat
	switch {
	case isSameCodec && !p.isConfig():
		return
	case typ == Audio:
		f = audioFormat(p)
	case p.isConfig():
		f = videoFormat(p.codec, p.data)
	case p.isKey:
		f = videoFormat(p.codec, nil)
	}
	if f != nil || !isSameCodec {
		t.format, t.unusable = f, ""
	}
	if f != nil && f.codec == aac {
		t.adts, _ = codec.ADTSOf(p.data)
	}
	if t.format == nil && !p.isConfig() {
		t.unusable = p.codec
	}
}

// readMetadata notes which tracks onMetaData announces. A key with the value 0 announces nothing.
func (d *Demuxer) readMetadata(values amf0.Data) {
	i := slices.IndexFunc(values, func(v any) bool { return v == "onMetaData" }) // it may follow @setDataFrame
	if i < 0 || i+1 == len(values) {
		return
	}
	object, _ := values[i+1].(amf0.Object)
	d.video.declared, d.audio.declared = declaredIn(object)
	d.announceFurther(object, Audio, "audioTrackIdInfoMap")
	d.announceFurther(object, Video, "videoTrackIdInfoMap")
	for _, e := range object {
		switch {
		case e.Value == nil, e.Value == 0.0, e.Value == false:
		case strings.HasPrefix(e.Key, "video"), e.Key == "width", e.Key == "framerate", e.Key == "hasVideo":
			d.hasMetadata, d.video.isAnnounced = true, true
		case strings.HasPrefix(e.Key, "audio"), e.Key == "hasAudio":
			d.hasMetadata, d.audio.isAnnounced = true, true
		}
	}
}

// unwrap returns the time of a tag, counted from the first one. Senders wrap their timestamps at 32, 31 or 24 bits.
func (d *Demuxer) unwrap(ms uint32) time.Duration {
	const maxWrapStep = 10_000
	step := int32(ms - d.lastTime)
	if wrapped := step << 8 >> 8; max(wrapped, -wrapped) < maxWrapStep {
		step = wrapped
	}
	if d.hasTime {
		d.at += time.Duration(step) * time.Millisecond
	}
	d.hasTime, d.lastTime = true, ms
	return d.at
}

// Flush passes on the frames that have been written. After ErrTracksChanged, the caller continues with Describe.
func (d *Demuxer) Flush(to Sink, now time.Time) error {
	d.resume(to)
	for i := range d.held {
		f := &d.held[i]
		if !f.track.accepts(f.format) {
			return d.changeTracks(d.held[i:], now)
		}
		if !d.isNew(f) {
			continue
		}
		d.report(to, f.dts, now)
		d.output.write(f, to, now)
	}
	clear(d.held)
	d.held, d.heldBytes = d.held[:0:min(cap(d.held), 1)], 0
	isAwaiting := d.video.isAwaited || d.audio.isAwaited
	if isAwaiting && now.Sub(d.firstFrame) > d.ExpectedTimeout {
		return d.changeTracks(nil, now)
	}
	return nil
}

// changeTracks prepares for another call of Describe, which will not wait. rest is what has not been flushed.
func (d *Demuxer) changeTracks(rest []frame, now time.Time) error {
	for i := range rest {
		rest[i].data = bytes.Clone(rest[i].data)
	}
	d.held, d.isDescribed, d.Expected, d.waitLimit = rest, false, nil, now
	return ErrTracksChanged
}

// report sends the sender reports that put the tracks on one clock, once after Describe.
func (d *Demuxer) report(to Sink, at time.Duration, now time.Time) {
	if d.isReported {
		return
	}
	d.isReported = true
	for _, t := range d.tracks() {
		if t.described != nil {
			to.Report(t.index, rtp.NTP(now.Add(at-d.at)), uint32(rtp.Ticks(at, t.described.ClockRate)))
		}
	}
}

// write emits the RTP packets of f. Audio is timed by its samples, and follows the times of its tags only where the two
// keep differing: those have whole milliseconds, and may come from a wall clock.
func (f *frame) write(emit func(pkt []byte)) {
	t, format := f.track, f.format
	if format.writeVideo != nil {
		format.writeVideo(&t.out, &f.packet, f.dts+time.Duration(f.offset)*time.Millisecond, emit)
		return
	}
	ts := uint32(rtp.Ticks(f.dts, format.ClockRate))
	if !t.hasNext {
		t.next, t.hasNext = ts, true
	}
	for data := f.data; len(data) > 0; {
		size, ticks := format.firstFrame(data)
		if size == 0 {
			return
		}
		t.next += uint32(t.jitter.Correction(int64(int32(ts-t.next)), int64(ticks), format.ClockRate))
		t.out.WriteAudio(format.Codec, data[:size], t.next, emit)
		t.next, ts, data = t.next+uint32(ticks), ts+uint32(ticks), data[size:]
	}
}
