// Package icy converts an Icecast or SHOUTcast audio stream to RTP.
//
//	HTTP response body ──► ICY metadata removed ──► MP3 or AAC frames, or Opus in Ogg ──► RTP
//
// The caller makes the HTTP request. The package decodes no audio, and drops ID3 tags and VBR headers.
package icy

import (
	"bufio"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"weir/proxy/format/sdp"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/frames"
)

// ErrFormat is returned for a stream in an unsupported format.
var ErrFormat = errors.New("the audio is not MP3, AAC or Opus")

// errFormatChanged ends a stream whose format changes, because players then need a new SDP.
var errFormatChanged = errors.New("the audio format has changed")

// A Reader reads one Icecast or SHOUTcast response. It is not safe for concurrent use.
type Reader struct {
	OnPaced  func(time.Duration) // if set, receives the time for which Run has held back a server that is ahead
	OnReplay func()              // if set, is called when Run finds the last frames of the previous connection
	OnHeld   func()              // is called for each frame that is held back after a reconnect; may be nil

	About *sdp.Session // the stream's SDP

	frames     frameReader
	audio      *bufio.Reader // the body without ICY metadata
	raw        *bufio.Reader // the body with ICY metadata
	body       *liveEdgeDetector
	first      *frame // read by Open; nil once it is delivered
	format     audioFormat
	track      media.Track
	packetizer frames.Packetizer
	played     time.Duration // duration of the audio delivered so far
	title      string        // the current one
	onTitle    func(title string)
}

// A frame is one audio frame.
type frame struct {
	data     []byte // valid until the next frame is read
	duration time.Duration
	format   audioFormat
}

// A frameReader returns the successive frames of a stream.
type frameReader interface{ next() (*frame, error) }

// maxFrameSize is the size of the read buffers, which is larger than any frame.
const maxFrameSize = 64 << 10

// Open reads a response body up to its first frame, which determines the format.
func Open(h http.Header, body io.Reader) (*Reader, error) {
	r := &Reader{onTitle: func(string) {}, body: &liveEdgeDetector{Reader: body}}
	r.raw = bufio.NewReaderSize(r.body, maxFrameSize)
	r.audio = bufio.NewReaderSize(newMetadataReader(h, r.raw, r.setTitle), maxFrameSize)
	in := r.audio
	if magic, err := in.Peek(4); err != nil {
		return nil, err
	} else if string(magic) == "OggS" {
		r.frames = &oggReader{in: in, onTitle: r.setTitle}
	} else {
		r.frames = &frameScanner{in: in}
	}
	var err error
	if r.first, err = r.frames.next(); err != nil {
		return nil, err
	}
	r.format = r.first.format
	r.track = r.format.track()
	r.packetizer = frames.Packetizer{Type: uint8(r.format.payloadType()), Most: maxPayload}
	r.About, err = r.format.describe(h)
	return r, err
}

// maxTitleSize bounds a title in bytes. An Ogg comment can have megabytes.
const maxTitleSize = 4 << 10

// setTitle passes the now-playing title to the AudioSink if the title has changed.
func (r *Reader) setTitle(title string) {
	if len(title) > maxTitleSize {
		title = strings.Clone(strings.ToValidUTF8(title[:maxTitleSize], ""))
	}
	if title != r.title {
		r.title = title
		r.onTitle(title)
	}
}

// next returns the next audio frame, or errFormatChanged if the stream's audio format has changed.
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

// isDrained reports whether the reader has caught up with the server: less than one frame is buffered, and a read has
// had to wait for data since isDrained last returned true.
func (r *Reader) isDrained(f *frame) bool {
	left := r.audio.Buffered() + r.raw.Buffered()
	if scan, ok := r.frames.(*frameScanner); ok {
		left -= scan.size // the current frame is still buffered
	}
	if !r.body.hasBlocked || left >= len(f.data) {
		return false
	}
	r.body.hasBlocked = false
	return true
}

// liveEdgeDetector is a reader that records whether a Read had to wait for data.
type liveEdgeDetector struct {
	io.Reader
	hasBlocked bool
}

// Read implements io.Reader.
func (d *liveEdgeDetector) Read(b []byte) (int, error) {
	since := time.Now()
	n, err := d.Reader.Read(b)
	if time.Since(since) > time.Millisecond {
		d.hasBlocked = true
	}
	return n, err
}

// maxPayload is the RTP payload size that fits in the MTU of all common paths.
const maxPayload = 1400

// emit sends a frame to sink as RTP.
func (r *Reader) emit(f *frame, now time.Time, sink AudioSink) {
	ts := uint32(r.track.Ticks(r.played))
	r.played += f.duration
	r.packetizer.WriteAudio(r.track.Codec, f.data, ts, func(pkt []byte) { sink.Packet(0, pkt, now) })
}
