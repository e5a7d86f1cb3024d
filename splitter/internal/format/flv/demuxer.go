package flv

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

const (
	// trackTimeout is how long after the first frame a Demuxer waits for a track that may still come.
	trackTimeout = 2 * time.Second
	// maxHeld bounds the frames that are kept meanwhile, in bytes. Each counts for frameOverhead more than its size.
	maxHeld       = 8 << 20
	frameOverhead = 128
	// maxConfig is the size of the largest codec configuration that is used, in bytes.
	maxConfig = 16 << 10
	// maxPayload is the RTP payload size that fits in the MTU of all common paths.
	maxPayload = 1400
	// audioTolerance is how far the time of an audio tag may be from the count of samples before it is believed.
	audioTolerance = 30 * time.Millisecond
)

var (
	// ErrTracksChanged is returned by Demuxer.Flush if a track has been added, or has changed its format.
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
	// DropsLateTracks makes Flush ignore a track that starts after Describe, instead of returning ErrTracksChanged.
	DropsLateTracks bool

	video, audio track
	hasMetadata  bool
	isDescribed  bool
	isReported   bool      // the sink has had sender reports
	firstFrame   time.Time // when it arrived

	hasTime  bool
	lastTime uint32        // of the last tag with a frame
	at       time.Duration // the same, without wraps

	held      []frame
	heldBytes int
}

// A track is what is known of the video or the audio of a stream.
type track struct {
	isAnnounced bool
	format      *trackFormat // nil until it is known
	unusable    fourCC       // the codec of the last frame, if that had no format

	described *trackFormat // as in the SDP; nil if it is not there
	index     int
	out       frames.Packetizer
	next      uint32 // the RTP timestamp after the last audio frame
	hasNext   bool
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
	of, parse := &d.video, parseVideo
	switch t.Type {
	case Video:
	case Audio:
		of, parse = &d.audio, parseAudio
	case Data:
		d.readMetadata(DecodeAMF(t.Body))
		return
	default:
		return
	}
	p, ok := parse(t.Body)
	if !ok || p.isConfig && len(p.data) > maxConfig {
		return
	}
	if of.configure(t.Type, &p); p.isConfig { // its time means nothing: ffmpeg sends 0
		return
	}
	if d.firstFrame.IsZero() {
		d.firstFrame = now
	}
	if dts := d.unwrap(t.Time); of.format != nil && d.heldBytes <= maxHeld {
		if !d.isDescribed {
			p.data = bytes.Clone(p.data)
		}
		d.held = append(d.held, frame{p, of, of.format, dts})
		d.heldBytes += len(p.data) + frameOverhead
	}
}

// configure updates the track's format if p is a configuration, or a frame of another codec.
func (t *track) configure(typ TagType, p *packet) {
	isSameCodec := t.format != nil && t.format.codec == p.codec
	var f *trackFormat
	switch {
	case isSameCodec && !p.isConfig:
		return
	case typ == Audio:
		f = audioFormat(p)
	case p.isConfig:
		f = videoFormat(p.codec, p.data)
	case p.isKey:
		f = videoFormat(p.codec, nil)
	}
	if f != nil || !isSameCodec {
		t.format, t.unusable = f, ""
	}
	if t.format == nil && !p.isConfig {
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

// Describe returns the SDP of the stream, or nil while the Demuxer waits for more tracks.
func (d *Demuxer) Describe(now time.Time) (*sdp.Session, error) {
	isSettled := func(t *track) bool { return t.format != nil || d.hasMetadata && !t.isAnnounced }
	switch isLate := now.Sub(d.firstFrame) >= trackTimeout || d.heldBytes > maxHeld; {
	case d.firstFrame.IsZero(), !isLate && (len(d.held) == 0 || !isSettled(&d.video) || !isSettled(&d.audio)):
		return nil, nil
	case d.video.format != nil, d.audio.format != nil:
	case d.video.isUnsupported() || d.video.unusable == "" && d.audio.isUnsupported():
		return nil, fmt.Errorf("%w: %s", ErrNoTrack, d.Missing())
	default:
		return nil, nil // a configuration or a keyframe may still come
	}
	text, n := "v=0\r\no=- 0 0 IN IP4 0.0.0.0\r\ns=-\r\nt=0 0\r\n", 0
	for _, t := range []*track{&d.video, &d.audio} {
		if t.described = t.format; t.format != nil {
			t.index, t.out = n, frames.Packetizer{Type: uint8(96 + n), SSRC: uint32(n) + 1, Most: maxPayload}
			t.hasNext = false
			text += codec.MediaSection(d.mediaType(t), int(t.out.Type), t.format.rtpmap, t.format.fmtp)
			n++
		}
	}
	d.held = slices.DeleteFunc(d.held, func(f frame) bool {
		return f.track.described == nil || !f.format.canFollow(f.track.described)
	})
	d.isDescribed, d.isReported = true, false
	return sdp.Parse([]byte(text))
}

func (d *Demuxer) mediaType(t *track) string {
	if t == &d.video {
		return "video"
	}
	return "audio"
}

func (t *track) isUnsupported() bool {
	return t.unusable != "" && !slices.Contains(FourCCs, string(t.unusable))
}

// Missing describes the tracks whose frames cannot be used, or returns "".
func (d *Demuxer) Missing() string {
	var all []string
	for _, t := range []*track{&d.video, &d.audio} {
		if t.unusable == "" {
			continue
		}
		reason := "has no configuration"
		if t.isUnsupported() {
			reason = "is not supported"
		}
		all = append(all, fmt.Sprintf("the %s (%q) %s", d.mediaType(t), t.unusable, reason))
	}
	return strings.Join(all, "; ")
}

// Flush passes on the frames that have been written. After ErrTracksChanged, the caller continues with Describe.
func (d *Demuxer) Flush(to Sink, now time.Time) error {
	for i := range d.held {
		switch f := &d.held[i]; {
		case f.track.described == nil && d.DropsLateTracks:
		case f.track.described == nil || !f.format.canFollow(f.track.described):
			d.held, d.isDescribed = []frame{*f}, false
			d.held[0].data = bytes.Clone(f.data)
			return ErrTracksChanged
		default:
			d.report(to, f.dts, now)
			f.write(func(pkt []byte) { to.Packet(f.track.index, pkt, now) })
		}
	}
	clear(d.held)
	d.held, d.heldBytes = d.held[:0:min(cap(d.held), 1)], 0
	return nil
}

// report sends the sender reports that put the tracks on one clock, once after Describe.
func (d *Demuxer) report(to Sink, at time.Duration, now time.Time) {
	if d.isReported {
		return
	}
	d.isReported = true
	for _, t := range []*track{&d.video, &d.audio} {
		if t.described != nil {
			to.Report(t.index, rtp.NTP(now.Add(at-d.at)), uint32(rtp.Ticks(at, t.described.rate)))
		}
	}
}

// write emits the RTP packets of f. Tags have whole milliseconds, so audio is timed by its samples while the two agree.
func (f *frame) write(emit func(pkt []byte)) {
	t, format := f.track, f.format
	if format.writeVideo != nil {
		format.writeVideo(&t.out, &f.packet, f.dts+time.Duration(f.offset)*time.Millisecond, emit)
		return
	}
	ts := uint32(rtp.Ticks(f.dts, format.rate))
	if rtp.Duration(int64(int32(ts-t.next)), format.rate).Abs() > audioTolerance || !t.hasNext {
		t.next, t.hasNext = ts, true
	}
	for data := f.data; len(data) > 0; {
		size, ticks := format.firstFrame(data)
		if size == 0 {
			return
		}
		t.out.WriteAudio(format.audio, data[:size], t.next, emit)
		t.next, data = t.next+uint32(ticks), data[size:]
	}
}
