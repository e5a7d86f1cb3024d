// Package radio makes an endless file of the sound of a live flow: MP3, or AAC with a header before each frame (ADTS, ISO/IEC
// 14496-3 §1.A.3). It is made once, in pieces that all viewers share.
//
//	packets ──► frames ──► piece ──► piece ──► …   (a list: each viewer holds a place)
//
// What is on the air comes with each piece. ICY players read it between the sound, at an interval that each viewer has for
// itself (Metadata).
//
// The package knows nothing of HTTP, sessions or rights, starts no goroutine and waits for nobody: whoever feeds it calls Work
// when there are packets. It decodes nothing.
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
	"weir/splitter/internal/format/codec"
)

// A Source gives the packets of a flow, and what is on the air.
type Source interface {
	// Packet returns the next packet of RTP and the number of its track; nil: there is none yet. It is good until the next
	// call.
	Packet() (pkt []byte, track int)
	// Title is what the packet is of; "" if nobody says.
	Title() string
}

// A Format is a kind of endless file.
type Format struct {
	Type  string // media type
	codec frames.AudioCodec
}

// Formats are by what the name of a file ends with.
var Formats = map[string]Format{
	".mp3": {"audio/mpeg", frames.MPEG},
	".aac": {"audio/aac", frames.AAC},
}

// ErrTracks says that a flow has no such sound.
var ErrTracks = errors.New("no such sound")

const (
	// pieceLasts is how long a piece is. Each is a write for each viewer, and few writes cost less. Players hold more than that, since
	// they begin with the burst.
	chunkDuration = 4 * time.Second
	// burst is how much sound a new viewer gets at once. Players go on for that long when the source is away.
	burstDuration = 8 * time.Second
	// maxBehind is by how much a viewer may be late who takes less than there is.
	maxLag = 3 * burstDuration
)

// The same bounds in bytes. They apply above 1 Mbit/s, which no valid stereo stream reaches.
const (
	maxChunkSize = 512 << 10
	maxBurstSize = 2 * maxChunkSize
	maxBacklog   = 3 * maxBurstSize
)

// A Packager makes the pieces of one flow. New, Work and Close are for one goroutine at a time, Start and Skip for any.
type Packager struct {
	src   Source
	audio *frames.AudioDepacketizer
	track int
	adts  codec.ADTS // only for AAC

	data     []byte        // of the piece that is being made
	duration time.Duration // so far
	title    *Title
	tail     *Chunk
	end      time.Duration // of the tail

	newest, start atomic.Pointer[Chunk]
}

// New packages the first track of a flow that is of a format.
func New(src Source, media []sdp.Media, f Format) (*Packager, error) {
	for i := range media {
		s := frames.NewAudioDepacketizer(&media[i])
		if s == nil || s.Voice != f.codec || !media[i].IsPlayable() {
			continue
		}
		p := &Packager{src: src, audio: s, track: i, title: &Title{}, tail: &Chunk{Link: chain.New[Chunk]()}}
		if s.Voice == frames.AAC {
			var ok bool
			if p.adts, ok = codec.NewADTS(&s.AAC); !ok {
				return nil, ErrTracks
			}
		}
		p.newest.Store(p.tail)
		p.start.Store(p.tail)
		return p, nil
	}
	return nil, ErrTracks
}

// Work packages what the source has, some limit bytes at most, and reports whether it has left some.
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

// name begins another piece with another title.
func (p *Packager) setTitle(title string) {
	if title != p.title.Text {
		p.publish()
		p.title = newTitle(title)
	}
}

func (p *Packager) addFrame(frame []byte, _ uint32, ticks int) {
	if p.audio.Voice == frames.AAC {
		p.data = p.adts.AppendFrame(p.data, frame)
	} else {
		p.data = append(p.data, frame...)
	}
	p.duration += rtp.Duration(int64(ticks), p.audio.Rate)
	// The first pieces are short: where there is no past to begin with, sound comes at once all the same.
	if p.duration >= min(chunkDuration, p.end/4) || len(p.data) >= maxChunkSize {
		p.publish()
	}
}

// cut shows everybody the piece that is being made.
func (p *Packager) publish() {
	if len(p.data) == 0 {
		return
	}
	next := &Chunk{Link: chain.New[Chunk](), Bytes: append([]byte(nil), p.data...), Title: p.title, at: p.end}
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
}

// Close ends the file for all who read it.
func (p *Packager) Close() { p.tail.End() }

// Start returns the piece that a new viewer begins with, and waits for one if there is none. It is nil if none comes, or ctx is
// done.
func (p *Packager) Start(ctx context.Context) *Chunk {
	first := p.start.Load()
	if len(first.Bytes) == 0 {
		return first.Next(ctx)
	}
	return first
}

// Skip returns where somebody goes on whose turn is x: there, or where a new viewer begins if that is far behind.
func (p *Packager) Skip(x *Chunk) *Chunk {
	if newest := p.newest.Load(); newest.at-x.at < maxLag && newest.offset-x.offset <= maxBacklog {
		return x
	}
	return p.start.Load()
}

// A Piece is some frames, the same for everybody.
type Chunk struct {
	chain.Link[Chunk]

	Bytes []byte
	Title *Title

	at     time.Duration // since the file began
	offset int64         // bytes of the stream before it
}
