package flv

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
	"weir/splitter/internal/media/timeline"
)

const (
	// burstDuration is how much media is written to a viewer at once. The number of writes dominates the CPU cost.
	burstDuration = 100 * time.Millisecond
	// fewViewers is the most viewers that get each frame at once. For so few, the writes cost less than the stream.
	fewViewers = 4
	// audioWaitTimeout is how long audio waits for a video frame before it is sent on its own.
	audioWaitTimeout = 500 * time.Millisecond
	// maxBurst is the size at which a burst is published whatever its duration, in bytes.
	maxBurst = 1 << 20
	// maxVideoHeader is the size of the longest header in the body of a video tag.
	maxVideoHeader = 8
)

// A Burst is a run of tags. All viewers share it, so it must not be modified.
type Burst struct {
	backlog.Link[Burst]

	Bytes  []byte  // as in a file; see Tags
	Config *Config // the pointer changes when the configuration does
	Time   uint32  // of the first tag

	at          time.Duration   // Time, without wraps
	offset, end int64           // bytes of the stream before it, and including it
	pooled      *backlog.Buffer // the memory of Bytes, if the packager is private
	releases    atomic.Int32    // calls of Release, if it is shared
}

func (b *Burst) position() (offset int64, at time.Duration) { return b.offset, b.at }

// A BurstID identifies a burst among those of all packagers, without keeping it or later ones in memory.
type BurstID struct {
	config *Config
	offset int64
}

// ID returns the burst's ID.
func (b *Burst) ID() BurstID { return BurstID{b.Config, b.offset} }

// Release must be a viewer's last use of the bytes of this burst and all earlier ones. It is optional.
func (b *Burst) Release() {
	if b.pooled == nil {
		b.releases.Add(1)
		return
	}
	b.pooled.Release()
	b.Bytes, b.pooled = nil, nil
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

// A Packager turns the frames of one flow into bursts. WriteFrame and Close must not be called concurrently. The other
// methods are safe for concurrent use.
type Packager struct {
	media.PlainSink
	video *videoOutput // nil for an audio-only stream
	audio *audioOutput // nil for a video-only stream

	config  *Config       // nil before the first frame
	base    time.Duration // is subtracted from the times of the flow; see rebase
	buf     []byte        // the burst being built
	at      time.Duration
	isStart bool // viewers can start at buf

	audience  atomic.Pointer[audience] // nil until SetViewers
	isPrivate bool
	recycler  gopRecycler // unless it is private

	tail    *Burst
	tracker *backlog.LiveEdgeTracker[Burst]
}

type videoOutput struct {
	media.Track
	codec     fourCC
	head      [maxVideoHeader]byte
	params    *media.VideoParams // those in Packager.config
	last      time.Duration      // the DTS of the last frame
	published time.Duration      // the DTS of the frame that last ended a burst
}

type audioOutput struct {
	media.Track
	params   *media.AudioParams // those in Packager.config
	id       int                // for the metadata
	head     []byte             // of each frame
	placer   timeline.GaplessAudioAligner
	buffered time.Duration // in the burst being built
}

var (
	errNoTrack = errors.New("no track that FLV can carry")

	videoFourCCs = map[media.Codec]fourCC{media.H264: h264, media.H265: h265, media.AV1: av1}
	audioFourCCs = map[media.Codec]fourCC{media.Opus: opus, media.AC3: ac3, media.EAC3: eac3}
)

// NewPackager returns a packager for a flow with the given tracks.
func NewPackager(tracks []media.Track) (*Packager, error) {
	p := &Packager{tail: &Burst{Link: backlog.NewLink[Burst]()}}
	p.tracker = backlog.New(p.tail, (*Burst).position, (*Burst).Relink)
	if t := media.Select(tracks, media.Video, media.Is(media.H264, media.H265, media.AV1)); t != nil {
		p.video = &videoOutput{Track: *t, codec: videoFourCCs[t.Codec]}
	}
	isCarried := func(t *media.Track) bool { return newAudioOutput(t) != nil }
	if t := media.Select(tracks, media.Audio, isCarried, media.Is(media.AAC, media.LATM)); t != nil {
		p.audio = newAudioOutput(t)
	}
	if p.video == nil && p.audio == nil {
		return nil, errNoTrack
	}
	return p, nil
}

// NewPrivatePackager returns a packager for a single viewer, which reuses the memory of each burst after Release. It
// thus keeps no second copy of the GOP.
func NewPrivatePackager(tracks []media.Track) (*Packager, error) {
	p, err := NewPackager(tracks)
	if err == nil {
		p.isPrivate = true
	}
	return p, err
}

// newAudioOutput returns nil if FLV cannot carry the track.
func newAudioOutput(t *media.Track) *audioOutput {
	d := frames.AudioParamsOf(t)
	if d == nil {
		return nil
	}
	a := &audioOutput{Track: *t, params: d, placer: timeline.GaplessAudioAligner{Rate: t.ClockRate}}
	switch isG711 := t.ClockRate == 8000 && d.Channels <= 2; { // the low bits say 16 bits and stereo, and 44 kHz or less
	case d.Codec == media.AAC:
		a.head = []byte{0xaf, packetFrame}
	case d.Codec == media.MPEGAudio && !t.IsMP2:
		a.head = []byte{0x2f}
	case d.Codec == media.Alaw && isG711:
		a.head = []byte{0x72 | byte(d.Channels-1)}
	case d.Codec == media.Mulaw && isG711:
		a.head = []byte{0x82 | byte(d.Channels-1)}
	case audioFourCCs[d.Codec] != "":
		a.head = append([]byte{enhancedAudio<<4 | packetFrame}, audioFourCCs[d.Codec]...)
		a.id = int(binary.BigEndian.Uint32(a.head[1:]))
		return a
	default:
		return nil
	}
	a.id = int(a.head[0] >> 4)
	return a
}

// Tracks implements frames.Sink.
func (p *Packager) Tracks() (tracks []media.Track) {
	if p.video != nil {
		tracks = append(tracks, p.video.Track)
	}
	if p.audio != nil {
		tracks = append(tracks, p.audio.Track)
	}
	return tracks
}

// IsEager implements frames.Sink.
func (*Packager) IsEager() bool { return true }

// SetViewers sets the number of the packager's viewers, and of those of all FLV packagers of the stream. The latter
// decides whether frames are gathered. Once it is in use, it must count each viewer before that calls Start.
func (p *Packager) SetViewers(own, all int) { p.audience.Store(&audience{own, all}) }

// gatherDuration returns how much media a burst should have.
func (p *Packager) gatherDuration() time.Duration {
	if a := p.audience.Load(); a != nil && a.all <= fewViewers {
		return 0
	}
	return burstDuration
}

// WriteFrame implements frames.Sink.
func (p *Packager) WriteFrame(f *media.Frame) {
	if p.config == nil {
		p.rebase(f.DTS)
	}
	if f.Video != nil {
		p.writeVideo(f)
	} else {
		p.writeAudio(f)
	}
}

// rebase removes the whole hours before the first frame from all timestamps. A flow's timeline may start anywhere, but
// after 4.6 hours RTMP needs extended timestamps, on which its implementations disagree.
func (p *Packager) rebase(first time.Duration) { p.base = (first - time.Minute).Truncate(time.Hour) }

// writeVideo adds a frame. A keyframe starts a burst and ends it too, so that a new viewer never waits for the rest.
func (p *Packager) writeVideo(f *media.Frame) {
	if len(f.Data) > MaxBody-maxVideoHeader {
		return
	}
	v, frameType := p.video, interFrame
	if f.IsKey {
		p.publish()
		p.isStart, frameType = true, keyFrame
	}
	if !f.Video.Equal(v.params) {
		v.params = f.Video
		p.configure()
	}
	// After a change of source, frames may be less than a millisecond apart. Players need distinct times.
	dts := max(f.DTS, v.last+time.Millisecond)
	offset := max(0, f.PTS.Milliseconds()-dts.Milliseconds())
	v.last = dts
	endsBurst := f.IsKey || dts-v.published >= p.gatherDuration() || len(p.buf)+len(f.Data) >= maxBurst
	if !endsBurst {
		p.buf = p.appendTag(p.buf, Video, dts, v.header(frameType, packetFrame, offset), f.Data)
		return
	}
	v.published = dts
	b := p.newBurst(tagHeaderLen + maxVideoHeader + len(f.Data) + tagTrailerLen) // p.buf stays small for a keyframe
	b.Bytes = p.appendTag(b.Bytes, Video, dts, v.header(frameType, packetFrame, offset), f.Data)
	p.link(b)
}

// header returns the start of a video tag's body. H.264 has the original form, which every player knows. The
// result is valid until the next call.
func (v *videoOutput) header(frameType, kind int, offset int64) []byte {
	b := append(v.head[:0], byte(frameType<<4|7), byte(kind))
	if v.codec != h264 {
		if b = append(b[:0], byte(enhancedVideo|frameType<<4|kind)); kind == packetConfig || v.codec == av1 {
			return append(b, v.codec...)
		}
		b = append(b, v.codec...)
	}
	return append(b, byte(offset>>16), byte(offset>>8), byte(offset))
}

// writeAudio adds a frame.
func (p *Packager) writeAudio(f *media.Frame) {
	v, a := p.video, p.audio
	ticks := a.Ticks(f.Duration)
	at, ok := a.placer.Place(a.Ticks(f.PTS), ticks)
	if !ok {
		return
	}
	a.placer.Add(at, ticks)
	if p.config == nil || !bytes.Equal(a.params.Config, f.Audio.Config) {
		p.publish()
		a.params = f.Audio
		p.configure()
	}
	p.buf = p.appendTag(p.buf, Audio, rtp.Duration(at, a.ClockRate), a.head, f.Data)
	wait := audioWaitTimeout
	if v == nil {
		wait, p.isStart = p.gatherDuration(), true
	}
	a.buffered += f.Duration
	if a.buffered >= wait || len(p.buf) >= maxBurst {
		p.publish()
	}
}

// configure replaces p.config after a change in either track.
func (p *Packager) configure() {
	c, metadata := &Config{}, amf0.ECMAArray{}
	if v := p.video; v != nil && v.params != nil {
		c.video = slices.Concat(v.header(keyFrame, packetConfig, 0), mp4.VideoRecord(v.params))
		metadata = append(metadata, v.metadata()...)
	}
	if a := p.audio; a != nil {
		c.audio, c.hasAudio = a.configBody(), true
		metadata = append(metadata, a.metadata()...)
	}
	c.metadata, p.config = encodeMetadata(metadata), c
}

// configBody returns the body of the tag with the audio configuration, or nil if the codec needs none.
func (a *audioOutput) configBody() []byte {
	switch a.params.Codec {
	case media.AAC:
		return append([]byte{a.head[0], packetConfig}, a.params.Config...)
	case media.Opus: // RFC 7845 §5.1: version 1, a pre-skip of 312 samples, 48 kHz, no gain
		m := codec.OpusMapping(a.params.Config)
		return slices.Concat([]byte{enhancedAudio<<4 | packetConfig}, []byte(opus+"OpusHead"),
			[]byte{1, byte(m.Channels()), 0x38, 1, 0x80, 0xbb, 0, 0, 0, 0, m.Family()}, m)
	}
	return nil
}

// appendTag appends a tag to b, which holds the burst being built.
func (p *Packager) appendTag(b []byte, typ TagType, at time.Duration, head, data []byte) []byte {
	at -= p.base
	if len(b) == 0 {
		p.at = at
	}
	return appendTag(b, typ, uint32(at.Milliseconds()), head, data)
}

// publish publishes the burst being built, if it is not empty.
func (p *Packager) publish() {
	if len(p.buf) > 0 {
		p.link(p.newBurst(0))
	}
}

// newBurst returns a burst with a copy of p.buf, and room for more bytes.
func (p *Packager) newBurst(more int) *Burst {
	b := &Burst{Link: backlog.NewLink[Burst](), pooled: backlog.NewBuffer(len(p.buf) + more)}
	b.Bytes = append(b.pooled.Bytes, p.buf...)
	return b
}

// link publishes a result of newBurst.
func (p *Packager) link(b *Burst) {
	b.Config, b.Time, b.at = p.config, uint32(p.at.Milliseconds()), p.at
	b.offset, b.end = p.tail.end, p.tail.end+int64(len(b.Bytes))
	var start *Burst
	if p.isStart {
		start = b
	}
	if !p.isPrivate {
		p.recycle(b)
	}
	p.tracker.Add(b, start)
	p.tail.Add(b)
	p.tail, p.buf, p.isStart = b, p.buf[:0], false
	if p.audio != nil {
		p.audio.buffered = 0
	}
}

// recycle passes a shared burst to the recycler, before viewers can see it.
func (p *Packager) recycle(b *Burst) {
	for _, buffer := range p.recycler.collect(p.audience.Load) {
		buffer.Release()
	}
	if p.isStart {
		p.recycler.begin(b, p.audience.Load())
	}
	p.recycler.hold(b)
}

// Position returns the number of bytes that have been published.
func (p *Packager) Position() int64 {
	return p.tracker.Newest().end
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
