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
var errOther = errors.New("the station sends another format now")

// A Station is an answer that is being read, by one goroutine.
type Reader struct {
	About *sdp.Session // for viewers

	in     frameReader
	sound  *bufio.Reader // that in reads
	came   *bufio.Reader // with titles
	answer *awaited
	first  *frame // that About was made of, until Run gives it away
	format format
	out    frames.Packetizer
	played time.Duration // sound so far
	title  string        // the last one
	tellTo func(title string)
}

// A frame is some sound that is decoded as one.
type frame struct {
	data  []byte // good until the next frame is read
	lasts time.Duration
	of    format
}

// A frameReader finds frames in what a station sends.
type frameReader interface{ next() (*frame, error) }

// maxFrame is more than any frame has, in bytes.
const maxFrame = 64 << 10

// Open reads of an answer until it knows what there is to hear.
func Open(h http.Header, body io.Reader) (*Reader, error) {
	s := &Reader{tellTo: func(string) {}, answer: &awaited{Reader: body}}
	s.came = bufio.NewReaderSize(s.answer, maxFrame)
	s.sound = bufio.NewReaderSize(newTitled(h, s.came, s.tell), maxFrame)
	in := s.sound
	if begins, err := in.Peek(4); err != nil {
		return nil, err
	} else if string(begins) == "OggS" {
		s.in = &oggReader{in: in, title: s.tell}
	} else {
		s.in = &scanner{in: in}
	}
	var err error
	if s.first, err = s.in.next(); err != nil {
		return nil, err
	}
	s.format = s.first.of
	s.out = frames.Packetizer{Type: uint8(s.format.payloadType()), Most: maxPayload}
	s.About, err = s.format.describe(h)
	return s, err
}

// maxTitleSize bounds a title in bytes. An Ogg comment can have megabytes.
const maxTitleSize = 4 << 10

// tell passes a title on.
func (s *Reader) tell(title string) {
	if len(title) > maxTitleSize {
		title = strings.Clone(strings.ToValidUTF8(title[:maxTitleSize], ""))
	}
	if title != s.title {
		s.title = title
		s.tellTo(title)
	}
}

// next is the next frame.
func (s *Reader) next() (*frame, error) {
	f, err := s.first, error(nil)
	if s.first = nil; f == nil {
		if f, err = s.in.next(); err != nil {
			return nil, err
		}
	}
	if f.of != s.format {
		return nil, errOther
	}
	return f, nil
}

// exhausted reports, once, that all which had come has been read, and that more had to be waited for.
func (s *Reader) exhausted(f *frame) bool {
	left := s.sound.Buffered() + s.came.Buffered()
	if scan, ok := s.in.(*scanner); ok {
		left -= scan.size // it is read when the next frame is
	}
	if !s.answer.waited || left >= len(f.data) {
		return false
	}
	s.answer.waited = false
	return true
}

// awaited is an answer that knows whether somebody had to wait for what came of it.
type awaited struct {
	io.Reader
	waited bool
}

// Read implements io.Reader.
func (a *awaited) Read(b []byte) (int, error) {
	since := time.Now()
	n, err := a.Reader.Read(b)
	if time.Since(since) > time.Millisecond {
		a.waited = true
	}
	return n, err
}

// maxPayload is what fits a datagram on all usual ways, in bytes.
const maxPayload = 1400

// give passes a frame on as RTP.
func (s *Reader) give(f *frame, now time.Time, to Sink) {
	clock := time.Duration(f.of.clock())
	ts := uint32(s.played/time.Second*clock + s.played%time.Second*clock/time.Second)
	s.played += f.lasts
	s.out.WriteAudio(f.of.voice(), f.data, ts, func(pkt []byte) { to.Packet(0, pkt, now) })
}
