// Package radio packages the audio of a live flow as an Icecast-style stream: MP3, AAC in ADTS (ISO/IEC 14496-3
// §1.A.3), or Opus in Ogg. The stream is built once, in chunks that all viewers share.
//
//	RTP ──► audio frames ──► chunk ──► chunk ──► …   (a list; each viewer has a position in it)
//
// Each chunk carries the now-playing title. An ICYInterleaver inserts it into the audio at the interval that one viewer
// has negotiated.
//
// The package starts no goroutines and knows nothing of HTTP. The caller calls Work when the flow has new packets.
package radio

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"weir/proxy/rtp"
	"weir/proxy/sdp"
	"weir/splitter/chain"
	"weir/splitter/frames"
	"weir/splitter/internal/format/backlog"
)

// A PacketReader provides the RTP packets of a flow and its now-playing title.
type PacketReader interface {
	// Packet returns the next RTP packet and its track index, or nil if there is none yet. The packet is valid until
	// the next call.
	Packet() (pkt []byte, track int)
	// Title returns the current now-playing title, or "" if there is none.
	Title() string
}

// A Format is an output format for audio streams.
type Format struct {
	Type  string // MIME type
	codec frames.AudioCodec
}

// Formats maps file extensions to formats.
var Formats = map[string]Format{
	".mp3":  {"audio/mpeg", frames.MPEG},
	".aac":  {"audio/aac", frames.AAC},
	".opus": {"audio/ogg", frames.Opus},
}

// HasICYMetadata reports whether titles are inserted with an ICYInterleaver. Ogg carries them in its own headers.
func (f Format) HasICYMetadata() bool { return f.codec != frames.Opus }

// Carries reports whether the format can carry a track.
func (f Format) Carries(m *sdp.Media) bool {
	s := frames.NewAudioDepacketizer(m)
	return s != nil && s.Voice == f.codec && m.IsPlayable()
}

// ErrTracks is returned by New if the flow has no audio track that fits the format.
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

// A Packager turns the audio of one flow into chunks. Work and Close must not be called concurrently. Start and Skip
// are safe for concurrent use.
type Packager struct {
	src   PacketReader
	audio *frames.AudioDepacketizer
	track int
	ogg   *oggWriter // nil for other formats

	data     []byte        // the chunk being built
	duration time.Duration // parts so far
	title    *NowPlayingTitle
	tail     *Chunk
	end      time.Duration // stream time at the end of tail

	newest, start atomic.Pointer[Chunk]
	trimmer       backlog.Trimmer[Chunk]
}

// New returns a packager for the first track in media that has the format's codec.
func New(src PacketReader, media []sdp.Media, f Format) (*Packager, error) {
	for i := range media {
		if !f.Carries(&media[i]) {
			continue
		}
		s := frames.NewAudioDepacketizer(&media[i])
		p := &Packager{src: src, audio: s, track: i, title: &NowPlayingTitle{}, tail: &Chunk{Link: chain.New[Chunk]()}}
		if s.Voice == frames.AAC {
			if _, ok := s.ADTS(); !ok {
				return nil, ErrTracks
			}
		}
		if s.Voice == frames.Opus {
			p.ogg = &oggWriter{mapping: p.audio.Config}
			p.ogg.begin("")
		}
		p.newest.Store(p.tail)
		p.start.Store(p.tail)
		return p, nil
	}
	return nil, ErrTracks
}

// Work packages up to about limit bytes of packets from the source, and reports whether more may be waiting.
func (p *Packager) Work(limit int) (more bool) {
	for n := 0; n < limit; {
		pkt, track := p.src.Packet()
		if pkt == nil {
			return false
		}
		n += len(pkt)
		if track == p.track {
			p.setTitle(p.src.Title())
			p.audio.Depacketize(pkt, p.addFrame)
		}
	}
	return true
}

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

func (p *Packager) addFrame(frame []byte, _ uint32, ticks int) {
	switch p.audio.Voice {
	case frames.Opus:
		p.data = p.ogg.appendPacket(p.data, frame, ticks)
	case frames.AAC:
		adts, _ := p.audio.ADTS() // the configuration may change in band
		p.data = adts.AppendFrame(p.data, frame)
	default:
		p.data = append(p.data, frame...)
	}
	p.duration += rtp.Duration(int64(ticks), p.audio.Rate)
	// p.end is the duration published so far. A chunk ends at a quarter of that, so chunks grow from one frame to
	// chunkDuration. Audio then starts at once even if the flow has no history, and the wait for the next chunk is
	// short compared with the audio that precedes it.
	if p.duration >= min(chunkDuration, p.end/4) || len(p.data) >= maxChunkSize {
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
	next := &Chunk{Link: chain.New[Chunk](), Bytes: append([]byte(nil), p.data...), Title: p.title, at: p.end}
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

// TrackErrors says why the audio yields no frames, and names the codec. It is safe for concurrent use.
func (p *Packager) TrackErrors() []error {
	if err := p.audio.Err(); err != nil {
		return []error{err}
	}
	return nil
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
	chain.Link[Chunk]

	Bytes []byte
	Title *NowPlayingTitle
	// Header is set only for Ogg. A viewer needs it before its first chunk, and whenever Title is another pointer.
	Header []byte

	at     time.Duration // time since the start of the stream
	offset int64         // bytes of the stream before it
}
