// Package radio packages the audio of a live flow as an Icecast-style stream: MP3, AAC in ADTS (ISO/IEC 14496-3
// §1.A.3), or Opus in Ogg. The stream is built once, in chunks that all viewers share.
//
//	audio frames ──► chunk ──► chunk ──► …   (a list; each viewer has a position in it)
//
// Each chunk carries the now-playing title. An ICYInterleaver inserts it into the audio at the interval that one viewer
// has negotiated.
//
// The package starts no goroutines and knows nothing of HTTP.
package radio

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/backlog"
	"weir/splitter/internal/media/frames"
)

// A Format is an output format for audio streams.
type Format struct {
	Type  string // MIME type
	codec media.Codec
}

// Formats maps file extensions to formats.
var Formats = map[string]Format{
	".mp3":  {"audio/mpeg", media.MPEGAudio},
	".aac":  {"audio/aac", media.AAC},
	".opus": {"audio/ogg", media.Opus},
}

// HasICYMetadata reports whether titles are inserted with an ICYInterleaver. Ogg carries them in its own headers.
func (f Format) HasICYMetadata() bool { return f.codec != media.Opus }

func (f Format) supports(t *media.Track) bool {
	params := frames.AudioParamsOf(t)
	return params != nil && params.Codec == f.codec
}

// Carries reports whether the format can carry a track.
func (f Format) Carries(m *sdp.Media) bool {
	return m.IsPlayable() && f.supports(new(media.TrackOf(m, 0)))
}

// ErrTracks is returned for a flow that has no audio track that fits the format.
var ErrTracks = errors.New("no audio track in this format")

const (
	// chunkDuration is the length of a chunk. Each chunk costs one write per viewer, so long ones are cheaper. Players
	// buffer more than this, because they start with burstDuration of audio.
	chunkDuration = 4 * time.Second
	// burstDuration is how much audio a new viewer receives at once. Players bridge a source outage of that length.
	burstDuration = 8 * time.Second
	// maxLag is how far a slow viewer may fall behind before it skips ahead.
	maxLag = 3 * burstDuration
)

// Limits in bytes that correspond to the durations above. They take effect only above 1 Mbit/s, which no valid stereo
// stream reaches.
const (
	maxChunkSize = 512 << 10
	maxBurstSize = 2 * maxChunkSize
	maxBacklog   = 3 * maxBurstSize
)

// A Packager turns the audio of one flow into chunks. WriteFrame and Close must not be called concurrently. The other
// methods are safe for concurrent use.
type Packager struct {
	media.PlainSink
	// MaxChunk, unless it is 0, replaces the longest duration of a chunk. Set it before the first frame.
	MaxChunk time.Duration

	track      media.Track
	nowPlaying func() string
	ogg        *oggWriter // nil for other formats

	data     []byte        // the chunk being built
	duration time.Duration // parts so far
	title    *NowPlayingTitle
	tail     *Chunk
	end      time.Duration // stream time at the end of tail

	newest, start atomic.Pointer[Chunk]
	trimmer       backlog.Trimmer[Chunk]
}

// NewPackager returns a packager for the track that has the format's codec. title returns the now-playing title, or "".
func NewPackager(tracks []media.Track, f Format, title func() string) (*Packager, error) {
	t := media.Select(tracks, media.Audio, f.supports)
	if t == nil {
		return nil, ErrTracks
	}
	p := &Packager{track: *t, nowPlaying: title, title: &NowPlayingTitle{}, tail: &Chunk{Link: backlog.NewLink[Chunk]()}}
	switch params := frames.AudioParamsOf(t); {
	case f.codec == media.AAC && !params.FitsADTS:
		return nil, ErrTracks
	case f.codec == media.Opus:
		p.ogg = &oggWriter{mapping: params.Config}
		p.ogg.begin("")
	}
	p.newest.Store(p.tail)
	p.start.Store(p.tail)
	return p, nil
}

// Tracks implements frames.Sink.
func (p *Packager) Tracks() []media.Track { return []media.Track{p.track} }

// setTitle starts a new chunk if the title has changed.
func (p *Packager) setTitle(title string) {
	if title == p.title.Text {
		return
	}
	if p.ogg != nil && p.ogg.granule > 0 {
		p.data = p.ogg.appendPage(p.data, oggLastPage)
	}
	p.publish()
	if p.title = newNowPlayingTitle(title); p.ogg != nil {
		p.ogg.begin(title)
	}
}

// WriteFrame implements frames.Sink.
func (p *Packager) WriteFrame(f *media.Frame) {
	p.setTitle(p.nowPlaying())
	ticks := p.track.Ticks(f.Duration)
	switch f.Audio.Codec {
	case media.Opus:
		p.data = p.ogg.appendPacket(p.data, f.Data, int(ticks))
	case media.AAC:
		p.data = f.Audio.ADTS.AppendFrame(p.data, f.Data)
	default:
		p.data = append(p.data, f.Data...)
	}
	p.duration += rtp.Duration(ticks, p.track.ClockRate)
	// p.end is the duration published so far. A chunk ends at a quarter of that, so chunks grow from one frame to
	// chunkDuration. Audio then starts at once even if the flow has no history, and the wait for the next chunk is
	// short compared with the audio that precedes it.
	if p.duration >= min(cmp.Or(p.MaxChunk, chunkDuration), p.end/4) || len(p.data) >= maxChunkSize {
		p.publish()
	}
}

// publish appends the chunk being built to the list, and advances the start point for new viewers.
func (p *Packager) publish() {
	if p.ogg != nil && len(p.ogg.lacing) > 0 {
		p.data = p.ogg.appendPage(p.data, 0)
	}
	if len(p.data) == 0 {
		return
	}
	next := &Chunk{Link: backlog.NewLink[Chunk](), Bytes: append([]byte(nil), p.data...), Title: p.title, at: p.end}
	if p.ogg != nil {
		next.Header = p.ogg.header
	}
	next.offset = p.tail.offset + int64(len(p.tail.Bytes))
	p.end += p.duration
	p.data, p.duration = p.data[:0], 0
	p.newest.Store(next)
	p.tail.Add(next)
	p.tail = next
	first := p.start.Load()
	for first != next && (len(first.Bytes) == 0 || p.end-first.After().at >= burstDuration ||
		next.offset-first.offset > maxBurstSize) {
		first = first.After()
	}
	p.start.Store(first)
	p.trimmer.Add(next, next.offset, func(old *Chunk) { old.Relink(first) })
}

// Close ends the stream for all viewers.
func (p *Packager) Close() { p.tail.End() }

// Start returns the chunk at which a new viewer starts, waiting for one if necessary. It returns nil if the stream ends
// or ctx is done first.
func (p *Packager) Start(ctx context.Context) *Chunk {
	first := p.start.Load()
	if len(first.Bytes) == 0 {
		return first.Next(ctx)
	}
	return first
}

// Skip returns the chunk to send to a viewer whose next one is x. That is x, unless the viewer is far behind: then it
// is where new viewers start.
func (p *Packager) Skip(x *Chunk) *Chunk {
	if newest := p.newest.Load(); newest.at-x.at < maxLag && newest.offset-x.offset <= maxBacklog {
		return x
	}
	return p.start.Load()
}

// A Chunk is a run of whole audio frames. All viewers share it, so it must not be modified.
type Chunk struct {
	backlog.Link[Chunk]

	Bytes []byte
	Title *NowPlayingTitle
	// Header is set only for Ogg. A viewer needs it before its first chunk, and whenever Title is another pointer.
	Header []byte

	at     time.Duration // time since the start of the stream
	offset int64         // bytes of the stream before it
}
