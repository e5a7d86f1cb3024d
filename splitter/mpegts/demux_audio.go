package mpegts

import (
	"encoding/hex"
	"fmt"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// Codecs that outputs can show.
var (
	h264      = &voice{media: "video", about: "H264/90000", frames: pictures, codec: rtp.H264}
	h265      = &voice{media: "video", about: "H265/90000", frames: pictures, codec: rtp.H265}
	aacSound  = &voice{media: "audio", frames: sounds, read: readADTS, sound: frames.AAC}
	latmSound = &voice{media: "audio", frames: sounds, read: readLATM, sound: frames.AAC}
	mpegSound = &voice{media: "audio", frames: sounds, read: readMPEG, sound: frames.MPEG}
	ac3Sound  = &voice{media: "audio", frames: sounds, read: readAC3, sound: frames.AC3}
	opusSound = &voice{media: "audio", frames: sounds, read: readOpus, sound: frames.Opus}
)

// A sound is a frame as it stands in a transport stream.
type sound struct {
	size  int // in bytes, all that belongs to it
	ticks int // how long it lasts, of rate
	rate  int
	about string // as rtpmap has it
	fmtp  string
	data  []byte // nil: it is not whole yet
}

// sounds gives frames of sound as packets.
func sounds(t *track, data []byte, at int64, dated bool, give func(*track, []byte)) {
	t.hear(data, at, dated, func(s *sound) {
		t.out.WriteAudio(t.voice.sound, s.data, uint32(t.now), func(pkt []byte) { give(t, pkt) })
	})
}

// hear puts frames of sound, which may go on in the next unit. Each is played now, as the track has it. The time of a unit is that
// of the first frame that begins in it.
func (t *track) hear(data []byte, at int64, dated bool, put func(*sound)) {
	old := len(t.rest)
	b := append(t.rest, data...)
	off, lost := 0, false
	for off < len(b) {
		s, ok := t.voice.read(t, b[off:])
		if ok && lost && off+s.size < len(b) { // the rest of a frame may look like one
			_, ok = t.voice.read(t, b[off+s.size:])
		}
		if lost = !ok; lost {
			off++
			continue
		}
		if s.data == nil {
			break
		}
		if t.about == "" {
			t.about, t.fmtp, t.rate = s.about, s.fmtp, int64(s.rate)
		}
		if off >= old && dated {
			t.now, t.dated, dated = at*t.rate/90000, true, false
		}
		if !t.strange(&s) && t.dated {
			put(&s)
		}
		t.now += int64(s.ticks)
		off += s.size
	}
	if t.rest = append(b[:0], b[min(off, len(b)):]...); t.holed || len(t.rest) > maxPayload {
		t.rest = t.rest[:0]
	}
}

// strange reports whether a frame is not as the track was described, and counts those in a row that are alike.
func (t *track) strange(s *sound) bool {
	if s.about == t.about && s.fmtp == t.fmtp {
		t.others = 0
		return false
	}
	if is := s.about + " " + s.fmtp; is != t.other {
		t.other, t.others = is, 0
	}
	t.others++
	return true
}

// whole is the part of b that a frame has behind its header, nil if not all of it is there.
func whole(b []byte, header, size int) []byte {
	if len(b) < size {
		return nil
	}
	return b[header:size]
}

func aacAbout(rate, channels int, config []byte) (about, fmtp string) {
	return fmt.Sprintf("MPEG4-GENERIC/%d/%d", rate, channels),
		"sizelength=13;indexlength=3;indexdeltalength=3;config=" + hex.EncodeToString(config)
}

// readADTS reads a frame of AAC with its header (ISO/IEC 13818-7 §6.2).
func readADTS(_ *track, b []byte) (s sound, ok bool) {
	if b[0] != 0xff || len(b) > 1 && b[1]&0xf6 != 0xf0 {
		return s, false
	}
	if len(b) < 9 {
		return s, true
	}
	adts, header, size := codec.ParseADTS(b)
	if size == 0 {
		return s, false
	}
	s = sound{size: size, ticks: 1024, rate: adts.SampleRate(), data: whole(b, header, size)}
	if s.data != nil {
		s.about, s.fmtp = aacAbout(s.rate, adts.Channels(), adts.Config())
	}
	return s, true
}

// readLATM reads a frame of AAC that says again and again what it is (ISO/IEC 14496-3 §1.7).
func readLATM(t *track, b []byte) (s sound, ok bool) {
	if b[0] != 0x56 || len(b) > 1 && b[1]&0xe0 != 0xe0 {
		return s, false
	}
	if len(b) < 3 {
		return s, true
	}
	size := 3 + (int(b[1]&0x1f)<<8 | int(b[2]))
	s.size = size
	element := whole(b, 3, size)
	if element == nil {
		return s, true
	}
	x := mpeg4audio.AudioMuxElement{MuxConfigPresent: true, StreamMuxConfig: t.mux}
	if x.Unmarshal(element) != nil || len(x.Payloads) != 1 || len(x.Payloads[0]) != 1 || len(x.Payloads[0][0]) != 1 {
		return s, false
	}
	t.mux = x.StreamMuxConfig
	about := t.mux.Programs[0].Layers[0].AudioSpecificConfig
	config, err := about.Marshal()
	if s.data = x.Payloads[0][0][0]; err != nil || about.SampleRate <= 0 || len(s.data) == 0 || len(s.data) > maxFrame {
		return s, false
	}
	s.ticks, s.rate = 1024, about.SampleRate
	s.about, s.fmtp = aacAbout(s.rate, about.ChannelCount, config)
	return s, true
}

// maxFrame is how long a frame of AAC may be of which the length has 13 bits.
const maxFrame = 1<<13 - 1

func readMPEG(_ *track, b []byte) (s sound, ok bool) {
	if len(b) < 4 {
		return s, b[0] == 0xff
	}
	h, ok := frames.MPEGHeader(b)
	if !ok {
		return s, false
	}
	return sound{size: h.Size, ticks: h.Ticks(90000), rate: 90000, about: "MPA/90000", data: whole(b, 0, h.Size)}, true
}

func readAC3(_ *track, b []byte) (s sound, ok bool) {
	if len(b) < 8 {
		return s, b[0] == 0x0b
	}
	h, ok := frames.AC3Header(b)
	if !ok {
		return s, false
	}
	return sound{size: h.Size, ticks: h.Samples, rate: h.Rate, about: fmt.Sprintf("AC3/%d/%d", h.Rate, h.Channels), data: whole(b, 0, h.Size)}, true
}

// readOpus reads a packet of Opus behind its control header.
func readOpus(_ *track, b []byte) (s sound, ok bool) {
	if b[0] != 0x7f || len(b) > 1 && b[1]&0xe0 != 0xe0 {
		return s, false
	}
	if len(b) < 3 {
		return s, true
	}
	header, size := 2, 0
	for header < len(b) {
		n := int(b[header])
		header, size = header+1, size+n
		if n < 255 {
			break
		}
	}
	for flag := byte(0x10); flag >= 0x08; flag >>= 1 { // samples to leave out at the ends
		if b[1]&flag != 0 {
			header += 2
		}
	}
	s = sound{size: header + size, rate: 48000, about: "opus/48000/2", data: whole(b, header, header+size)}
	if size == 0 {
		return s, false
	}
	if s.data != nil {
		s.ticks = frames.OpusTicks(s.data)
	}
	return s, true
}
