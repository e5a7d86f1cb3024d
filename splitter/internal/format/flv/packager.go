package flv

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/chain"
	"weir/splitter/frames"
	"weir/splitter/internal/format/backlog"
	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/format/timeline"
	"weir/splitter/mp4"
)

const (
	// burstDuration is how much media is written to a viewer at once. The number of writes dominates the CPU cost.
	burstDuration = 100 * time.Millisecond
	// audioWaitTimeout is how long audio waits for a video frame before it is sent on its own.
	audioWaitTimeout = 500 * time.Millisecond
	// maxBurst is the size at which a burst is published whatever its duration, in bytes.
	maxBurst = 1 << 20
)

// A Burst is a run of tags. All viewers share it, so it must not be modified.
type Burst struct {
	chain.Link[Burst]

	Bytes  []byte  // as in a file; see Tags
	Config *Config // the pointer changes when the configuration does
	Time   uint32  // of the first tag

	at     time.Duration // Time, without wraps
	offset int64         // bytes of the stream before it

	once    sync.Once
	encoded []byte
}

func (b *Burst) position() (offset int64, at time.Duration) { return b.offset, b.at }

// Encoded returns the result of encode, which it calls once for all viewers.
func (b *Burst) Encoded(encode func(*Burst) []byte) []byte {
	b.once.Do(func() { b.encoded = encode(b) })
	return b.encoded
}

// ConfigTags returns the tags that a viewer needs before b. known is the Config of its previous burst, or nil.
func (b *Burst) ConfigTags(known *Config) (tags []Tag) {
	c := b.Config
	if known == nil {
		tags, known = []Tag{{Data, 0, c.metadata}}, &Config{} // ffmpeg takes later metadata for a subtitle track
	}
	if !bytes.Equal(c.video, known.video) {
		tags = append(tags, Tag{Video, b.Time, c.video})
	}
	if !bytes.Equal(c.audio, known.audio) {
		tags = append(tags, Tag{Audio, b.Time, c.audio})
	}
	return tags
}

// A Config holds the bodies of the tags that describe a stream.
type Config struct {
	metadata     []byte
	video, audio []byte // nil for a codec without a configuration
	hasAudio     bool
}

// FileHeader returns the start of an FLV file. mpegts.js plays nothing until it has each track that it names.
func (c *Config) FileHeader() []byte {
	var flags byte
	if c.video != nil {
		flags |= 1
	}
	if c.hasAudio {
		flags |= 4
	}
	return []byte{'F', 'L', 'V', 1, flags, 0, 0, 0, 9, 0, 0, 0, 0}
}

// A PacketReader provides the RTP packets of a flow and the sync between its tracks.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet.
	Packet() (pkt []byte, track int)
	// Align converts a timestamp of track from to the timestamp of track to for the same instant.
	Align(ts uint32, from, to int) uint32
}

// A Packager turns one flow into bursts. Work and Close must not be called concurrently. The other methods are safe for
// concurrent use.
type Packager struct {
	src   PacketReader
	video *videoOutput // nil for an audio-only stream
	audio *audioOutput // nil for a video-only stream

	config  *Config // nil before the first frame
	buf     []byte  // the burst being built
	at      time.Duration
	isStart bool // viewers can start at buf

	tail    *Burst
	tracker *backlog.LiveEdgeTracker[Burst]
}

type videoOutput struct {
	*frames.VideoDepacketizer
	track     int
	declared  declaredRates
	codec     fourCC
	params    *frames.VideoParams // those in Packager.config
	last      time.Duration       // the DTS of the last frame
	published time.Duration       // the DTS of the frame that last ended a burst
}

type audioOutput struct {
	*frames.AudioDepacketizer
	track    int
	declared declaredRates
	id       int    // for the metadata
	head     []byte // of each frame
	config   []byte // the AudioSpecificConfig in Packager.config
	line     frames.TimestampUnwrapper
	placer   timeline.GaplessAudioAligner
	buffered time.Duration // in the burst being built
}

var (
	errNoTrack = errors.New("no track that FLV can carry")

	videoFourCCs = map[rtp.Codec]fourCC{rtp.H264: h264, rtp.H265: h265, rtp.AV1: av1}
	audioFourCCs = map[frames.AudioCodec]fourCC{frames.Opus: opus, frames.AC3: ac3, frames.EAC3: eac3}
)

// NewPackager returns a packager for the flow that media describes.
func NewPackager(src PacketReader, media []sdp.Media) (*Packager, error) {
	p := &Packager{src: src, tail: &Burst{Link: chain.New[Burst]()}}
	p.tracker = backlog.New(p.tail, (*Burst).position, (*Burst).Relink)
	for i := range media {
		m := &media[i]
		if !m.IsPlayable() {
			continue
		}
		if v, c := frames.NewVideoDepacketizer(m), videoFourCCs[rtp.CodecOf(m.Encoding)]; v != nil && c != "" &&
			p.video == nil {
			p.video = &videoOutput{VideoDepacketizer: v, track: i, declared: ratesOf(m), codec: c}
		}
		if p.audio == nil {
			p.audio = newAudioOutput(m, i)
		}
	}
	if p.video == nil && p.audio == nil {
		return nil, errNoTrack
	}
	return p, nil
}

// newAudioOutput returns nil if FLV cannot carry the track.
func newAudioOutput(m *sdp.Media, track int) *audioOutput {
	d := frames.NewAudioDepacketizer(m)
	if d == nil {
		return nil
	}
	a := &audioOutput{
		AudioDepacketizer: d, track: track, declared: ratesOf(m), placer: timeline.GaplessAudioAligner{Rate: d.Rate},
	}
	switch isG711 := d.Rate == 8000 && d.Channels <= 2; { // the low bits say 16 bits and stereo, and 44 kHz or less
	case d.Voice == frames.AAC:
		a.head = []byte{0xaf, packetFrame}
	case d.Voice == frames.MPEG:
		a.head = []byte{0x2f}
	case d.Voice == frames.Alaw && isG711:
		a.head = []byte{0x72 | byte(d.Channels-1)}
	case d.Voice == frames.Mulaw && isG711:
		a.head = []byte{0x82 | byte(d.Channels-1)}
	case audioFourCCs[d.Voice] != "":
		a.head = append([]byte{enhancedAudio<<4 | packetFrame}, audioFourCCs[d.Voice]...)
		a.id = int(binary.BigEndian.Uint32(a.head[1:]))
		return a
	default:
		return nil
	}
	a.id = int(a.head[0] >> 4)
	return a
}

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, track := p.src.Packet()
		if pkt == nil {
			return false
		}
		n += len(pkt)
		switch v, a := p.video, p.audio; {
		case v != nil && track == v.track:
			if f := v.Depacketize(pkt); f != nil {
				p.writeVideo(f)
			}
		case a != nil && track == a.track:
			a.Depacketize(pkt, p.writeAudio)
		}
	}
	return true
}

// writeVideo adds a frame. A keyframe starts a burst and ends it too, so that a new viewer never waits for the rest.
func (p *Packager) writeVideo(f *frames.AccessUnit) {
	const maxHeader = 8
	if len(f.Data) > MaxBody-maxHeader {
		return
	}
	v, frameType := p.video, interFrame
	if f.Key {
		p.publish()
		p.isStart, frameType = true, keyFrame
	}
	if f.Look != v.params {
		v.params = f.Look
		p.configure()
	}
	// After a change of source, frames may be less than a millisecond apart. Players need distinct times.
	dts := max(rtp.Duration(f.Decoded, v.Rate), v.last+time.Millisecond)
	offset := max(0, rtp.Duration(f.Shown, v.Rate).Milliseconds()-dts.Milliseconds())
	v.last = dts
	p.add(Video, dts, v.header(frameType, packetFrame, offset), f.Data)
	if f.Key || dts-v.published >= burstDuration || len(p.buf) >= maxBurst {
		v.published = dts
		p.publish()
	}
}

// header returns the start of a video tag's body. H.264 has the original form, which every player knows.
func (v *videoOutput) header(frameType, kind int, offset int64) []byte {
	b := []byte{byte(frameType<<4 | 7), byte(kind)}
	if v.codec != h264 {
		if b = append(b[:0], byte(enhancedVideo|frameType<<4|kind)); kind == packetConfig || v.codec == av1 {
			return append(b, v.codec...)
		}
		b = append(b, v.codec...)
	}
	return append(b, byte(offset>>16), byte(offset>>8), byte(offset))
}

// writeAudio adds a frame. Audio before the first video frame is dropped.
func (p *Packager) writeAudio(frame []byte, ts uint32, ticks int) {
	v, a := p.video, p.audio
	if v != nil && !v.On {
		return
	}
	at, ok := a.placer.Place(p.audioPTS(ts), int64(ticks))
	if !ok {
		return
	}
	a.placer.Add(at, int64(ticks))
	if p.config == nil || !bytes.Equal(a.config, a.Config) {
		p.publish()
		p.configure()
	}
	p.add(Audio, rtp.Duration(at, a.Rate), a.head, frame)
	wait := audioWaitTimeout
	if v == nil {
		wait, p.isStart = burstDuration, true
	}
	if a.buffered += rtp.Duration(int64(ticks), a.Rate); a.buffered >= wait || len(p.buf) >= maxBurst {
		p.publish()
	}
}

// audioPTS converts an RTP timestamp to a PTS in audio ticks. If there is video, it shares the video's timeline.
func (p *Packager) audioPTS(ts uint32) int64 {
	v, a := p.video, p.audio
	if v == nil {
		at, _ := a.line.Advance(ts, a.Rate, 0)
		return at
	}
	return codec.Rescale(v.Unwrap(p.src.Align(ts, a.track, v.track)), v.Rate, a.Rate)
}

// configure replaces p.config after a change in either track.
func (p *Packager) configure() {
	c, metadata := &Config{}, amf0.ECMAArray{}
	if v := p.video; v != nil && v.params != nil {
		c.video = append(v.header(keyFrame, packetConfig, 0), mp4.VideoRecord(v.params)...)
		metadata = append(metadata, v.metadata()...)
	}
	if a := p.audio; a != nil {
		a.config, c.audio, c.hasAudio = bytes.Clone(a.Config), a.configBody(), true
		metadata = append(metadata, a.metadata()...)
	}
	c.metadata, p.config = encodeMetadata(metadata), c
}

// configBody returns the body of the tag with the audio configuration, or nil if the codec needs none.
func (a *audioOutput) configBody() []byte {
	switch a.Voice {
	case frames.AAC:
		return append([]byte{a.head[0], packetConfig}, a.Config...)
	case frames.Opus: // RFC 7845 §5.1: version 1, a pre-skip of 312 samples, 48 kHz, no gain
		m := codec.OpusMapping(a.Config)
		return slices.Concat([]byte{enhancedAudio<<4 | packetConfig}, []byte(opus+"OpusHead"),
			[]byte{1, byte(m.Channels()), 0x38, 1, 0x80, 0xbb, 0, 0, 0, 0, m.Family()}, m)
	}
	return nil
}

func (p *Packager) add(typ TagType, at time.Duration, head, data []byte) {
	if len(p.buf) == 0 {
		p.at = at
	}
	p.buf = appendTag(p.buf, typ, uint32(at.Milliseconds()), head, data)
}

// publish publishes the burst being built, if it is not empty.
func (p *Packager) publish() {
	if len(p.buf) == 0 {
		return
	}
	b := &Burst{
		Link: chain.New[Burst](), Bytes: bytes.Clone(p.buf), Config: p.config, Time: uint32(p.at.Milliseconds()),
		at: p.at, offset: p.tail.offset + int64(len(p.tail.Bytes)),
	}
	var start *Burst
	if p.isStart {
		start = b
	}
	p.tracker.Add(b, start)
	p.tail.Add(b)
	p.tail, p.buf, p.isStart = b, p.buf[:0], false
	if p.audio != nil {
		p.audio.buffered = 0
	}
}

// TrackErrors says why tracks of the output yield no frames.
func (p *Packager) TrackErrors() (errs []error) {
	if p.video != nil {
		errs = append(errs, p.video.Err())
	}
	if p.audio != nil {
		errs = append(errs, p.audio.Err())
	}
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// Close ends the stream for all viewers.
func (p *Packager) Close() {
	p.publish()
	p.tail.End()
}

// Start returns the newest burst at which a player can start, waiting for one if necessary. It returns nil if the
// stream ends or ctx is done first.
func (p *Packager) Start(ctx context.Context) *Burst { return p.tracker.Start(ctx, (*Burst).Next) }

// Skip returns the burst at which a viewer continues whose next one is b. That is b, unless the viewer is far behind.
func (p *Packager) Skip(b *Burst) *Burst { return p.tracker.Skip(b) }
