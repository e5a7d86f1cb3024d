//go:build e2e

package soak

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

type track int

const (
	video track = iota
	audio
)

const (
	gopFrames = 5
	gop       = time.Second
	segment   = 2 * time.Second // of HLS
)

var (
	period    = [...]time.Duration{video: gop / gopFrames, audio: 64 * time.Millisecond}
	clockRate = [...]int{video: 90000, audio: 16000}
	pps       = []byte{0x68, 0xce, 0x3c, 0x80}
	be        = binary.BigEndian
)

// noise fills the frames. It has no start codes.
var noise = func() []byte {
	b, r := make([]byte, 1<<20), rand.New(rand.NewPCG(1, 1))
	for i := range b {
		b[i] = byte(0x80 + r.IntN(0x50))
	}
	return b
}()

// A stream is H.264 and AAC at one path. Its pictures cannot be decoded.
type stream struct {
	id         int
	path, spec string
	frameSize  int        // on average, in bytes
	rendition  int        // its index in a ladder
	encoders   []*encoder // the primary and its backup, or those of a ladder's members
	members    []*stream  // of a ladder

	isMember, isRecorded, isPushed bool
	isFat                          bool // it has slow viewers, and a rate that fills their sockets
	isBad                          bool // it has damaged and foreign frames, to test the viewers

	pushes atomic.Int32 // sessions at the platform
}

func (b *testbed) addStream(spec string, rendition int) *stream {
	s := &stream{spec: spec, rendition: rendition, frameSize: 1000 >> rendition}
	fields := strings.Split(spec, ":")
	options := map[string]*bool{"shift": &s.isRecorded, "push": &s.isPushed, "fat": &s.isFat, "bad": &s.isBad}
	for _, name := range fields[1:] {
		if options[name] == nil {
			b.t.Fatalf("stream %q: unknown option %q", spec, name)
		}
		*options[name] = true
	}
	if s.isFat {
		s.frameSize *= 20
	}
	folder := "/abr"
	if members := strings.Split(fields[0], "|"); len(members) > 1 {
		for i, text := range members {
			m := b.addStream(text, i)
			m.isMember = true
			s.members, s.encoders = append(s.members, m), append(s.encoders, m.encoders...)
		}
	} else {
		for i, text := range strings.SplitN(fields[0], "+", 2) {
			kind, home := b.cutEdge(text)
			s.encoders = append(s.encoders, &encoder{bed: b, stream: s, index: i, kind: sourceKind(kind), home: home})
			folder = folders[sourceKind(kind)]
			if folder == "" {
				b.t.Fatalf("stream %q: unknown kind %q", spec, kind)
			}
		}
	}
	s.id, s.path = len(b.streams), fmt.Sprint(folder, "/s", len(b.streams))
	b.streams = append(b.streams, s)
	return s
}

// cutEdge parses NAME[@EDGE].
func (b *testbed) cutEdge(text string) (name string, e *edge) {
	name, number, _ := strings.Cut(text, "@")
	i, err := strconv.ParseUint(cmp.Or(number, "0"), 10, 8)
	if err != nil || int(i) >= len(b.edges) {
		b.t.Fatalf("%q: no such edge", text)
	}
	return name, b.edges[i]
}

func (s *stream) source() sourceKind { return s.encoders[0].kind }

// has reports whether frames with a stream ID belong to s.
func (s *stream) has(id int) bool {
	return id == s.id || slices.ContainsFunc(s.members, func(m *stream) bool { return m.id == id })
}

// ue returns the bits of an Exp-Golomb code.
func ue(v int) string {
	bits := strconv.FormatInt(int64(v+1), 2)
	return strings.Repeat("0", len(bits)-1) + bits
}

// rbsp returns bits, and their trailing bits, after a header.
func rbsp(header []byte, bits ...string) []byte {
	for rest := strings.Join(bits, "") + "10000000"; len(rest) >= 8; rest = rest[8:] {
		v, _ := strconv.ParseUint(rest[:8], 2, 8)
		header = append(header, byte(v))
	}
	return header
}

// sps returns a Baseline SPS for 640x384, halved for each further rendition.
func (s *stream) sps() []byte {
	return rbsp([]byte{0x67, 66, 0xc0, 30}, "11", ue(2), ue(1), "0", ue(39>>s.rendition), ue(23>>s.rendition), "1100")
}

func (s *stream) sdp() string {
	text := "v=0\r\no=- 1 1 IN IP4 127.0.0.1\r\ns=soak\r\nc=IN IP4 127.0.0.1\r\nt=0 0\r\n"
	if s.source() == relayed {
		text += "a=range:npt=0-864000\r\n" // the splitter leaves a stream with an end to the relay
	}
	sets := base64.StdEncoding.EncodeToString(s.sps()) + "," + base64.StdEncoding.EncodeToString(pps)
	return text + "m=video 0 RTP/AVP 96\r\na=rtpmap:96 H264/90000\r\na=control:t0\r\n" +
		"a=fmtp:96 packetization-mode=1;profile-level-id=42c01e;sprop-parameter-sets=" + sets + "\r\n" +
		"m=audio 0 RTP/AVP 97\r\na=rtpmap:97 MPEG4-GENERIC/16000/1\r\na=control:t1\r\n" +
		"a=fmtp:97 streamtype=5;mode=AAC-hbr;sizelength=13;indexlength=3;indexdeltalength=3;config=1408\r\n"
}

// A label identifies a frame. All encoders capture frame n of a track n periods after the start of the test.
type label struct {
	stream, encoder int
	track           track
	n               int
}

func (l label) captured() time.Duration { return time.Duration(l.n) * period[l.track] }
func (l label) isKey() bool             { return l.track == video && l.n%gopFrames == 0 }

// parseLabel returns the label of a frame, if its CRC is right.
func parseLabel(data []byte) (l label, ok bool) {
	var b [12]byte
	n, _ := hex.Decode(b[:], data[max(0, len(data)-2*len(b)):])
	if n < len(b) || be.Uint32(b[8:]) != crc32.ChecksumIEEE(data[:len(data)-8]) {
		return label{}, false
	}
	return label{int(be.Uint16(b[:])), int(b[2]), track(b[3]), int(be.Uint32(b[4:]))}, true
}

// The data of a frame is a slice header or silent AAC, then noise, and then its label and CRC in hexadecimal.
type frame struct {
	label
	data []byte
}

func (s *stream) frame(encoder int, t track, n int) frame {
	f := frame{label: label{s.id, encoder, t, n}}
	hash := int(uint32(n*7919+s.id*104729) * 2654435761 >> 13)
	size := s.frameSize/4 + hash%(s.frameSize*3/2)
	switch {
	case t == audio:
		f.data, size = []byte{1, 0x18, 0x20, 7}, 40+hash%60
	case f.isKey():
		f.data = rbsp([]byte{0x65}, "1", ue(7), "10000", ue(n/gopFrames%2), "001", ue(1))
		size += 3 * s.frameSize
	default:
		f.data = rbsp([]byte{0x41}, "1", ue(5), fmt.Sprintf("1%04b0001", n%gopFrames), ue(1))
	}
	if s.isBad && n%gopFrames == 2 {
		f.stream++
	}
	f.data = append(f.data, noise[hash:][:size]...)
	f.data = fmt.Appendf(f.data, "%04x%02x%02x%08x", f.stream, encoder, t, n)
	f.data = fmt.Appendf(f.data, "%08x", crc32.ChecksumIEEE(f.data))
	if s.isBad && n%gopFrames == 3 {
		f.data[20] ^= 1
	}
	return f
}

// burst returns video frame n, after the audio that has been captured since the frame before.
func (s *stream) burst(encoder, n int) (all []frame) {
	firstAudio := func(n int) int { return int((time.Duration(n)*period[video] + period[audio] - 1) / period[audio]) }
	for a := firstAudio(max(n-1, 0)); a < firstAudio(n); a++ {
		all = append(all, s.frame(encoder, audio, a))
	}
	return append(all, s.frame(encoder, video, n))
}
