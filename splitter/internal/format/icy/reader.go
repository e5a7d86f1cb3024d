// Package station reads endless sound as Icecast and SHOUTcast servers send it, and writes packets of it for a flow.
//
//	answer over HTTP ──► without titles (ICY) ──► frames of MP3 or AAC, or Opus in Ogg ──► RTP
//
// It dials nobody: whoever has an answer opens a station with it. It decodes nothing. What is not sound, such as tags and the
// headers of files that are played, is left out.
package icy

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"weir/proxy/sdp"
	"weir/splitter/frames"
)

// ErrFormat says that a station sends something that a flow does not carry.
var ErrFormat = errors.New("neither MP3, AAC nor Opus")

// errOther says that a station has gone over to another format. Whoever listens has to begin anew.
var errFormatChanged = errors.New("the station sends another format now")

// A Station is an answer that is being read, by one goroutine.
type Reader struct {
	About *sdp.Session // for viewers

	frames     frameReader
	audio      *bufio.Reader // that in reads
	raw        *bufio.Reader // with titles
	body       *blockDetector
	first      *frame // that About was made of, until Run gives it away
	format     audioFormat
	packetizer frames.Packetizer
	played     time.Duration // sound so far
	title      string        // the last one
	onTitle    func(title string)
}

// A frame is some sound that is decoded as one.
type frame struct {
	data     []byte // good until the next frame is read
	duration time.Duration
	format   audioFormat
}

// A frameReader finds frames in what a station sends.
type frameReader interface{ next() (*frame, error) }

// maxFrame is more than any frame has, in bytes.
const maxFrameSize = 64 << 10

// Open reads of an answer until it knows what there is to hear.
func Open(h http.Header, body io.Reader) (*Reader, error) {
	s := &Reader{onTitle: func(string) {}, body: &blockDetector{Reader: body}}
	s.raw = bufio.NewReaderSize(s.body, maxFrameSize)
	s.audio = bufio.NewReaderSize(newMetadataReader(h, s.raw, s.setTitle), maxFrameSize)
	in := s.audio
	if magic, err := in.Peek(4); err != nil {
		return nil, err
	} else if string(magic) == "OggS" {
		s.frames = &oggReader{in: in, onTitle: s.setTitle}
	} else {
		s.frames = &frameScanner{in: in}
	}
	var err error
	if s.first, err = s.frames.next(); err != nil {
		return nil, err
	}
	s.format = s.first.format
	s.packetizer = frames.Packetizer{Type: uint8(s.format.payloadType()), Most: maxPayload}
	s.About, err = s.format.describe(h)
	return s, err
}

// maxTitleSize bounds a title in bytes. An Ogg comment can have megabytes.
const maxTitleSize = 4 << 10

// tell passes a title on.
func (r *Reader) setTitle(title string) {
	if len(title) > maxTitleSize {
		title = strings.Clone(strings.ToValidUTF8(title[:maxTitleSize], ""))
	}
	if title != r.title {
		r.title = title
		r.onTitle(title)
	}
}

// next is the next frame.
func (r *Reader) next() (*frame, error) {
	f, err := r.first, error(nil)
	if r.first = nil; f == nil {
		if f, err = r.frames.next(); err != nil {
			return nil, err
		}
	}
	if f.format != r.format {
		return nil, errFormatChanged
	}
	return f, nil
}

// exhausted reports, once, that all which had come has been read, and that more had to be waited for.
func (r *Reader) isDrained(f *frame) bool {
	left := r.audio.Buffered() + r.raw.Buffered()
	if scan, ok := r.frames.(*frameScanner); ok {
		left -= scan.size // it is read when the next frame is
	}
	if !r.body.hasBlocked || left >= len(f.data) {
		return false
	}
	r.body.hasBlocked = false
	return true
}

// awaited is an answer that knows whether somebody had to wait for what came of it.
type blockDetector struct {
	io.Reader
	hasBlocked bool
}

// Read implements io.Reader.
func (d *blockDetector) Read(b []byte) (int, error) {
	since := time.Now()
	n, err := d.Reader.Read(b)
	if time.Since(since) > time.Millisecond {
		d.hasBlocked = true
	}
	return n, err
}

// maxPayload is what fits a datagram on all usual ways, in bytes.
const maxPayload = 1400

// give passes a frame on as RTP.
func (r *Reader) emit(f *frame, now time.Time, sink Sink) {
	clock := time.Duration(f.format.clockRate())
	ts := uint32(r.played/time.Second*clock + r.played%time.Second*clock/time.Second)
	r.played += f.duration
	r.packetizer.WriteAudio(f.format.frameCodec(), f.data, ts, func(pkt []byte) { sink.Packet(0, pkt, now) })
}
