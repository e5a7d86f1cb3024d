package frames

import "github.com/bluenviron/mediacommon/v2/pkg/codecs/ac3"

// A Header is what a frame of MPEG audio or AC-3 says of itself.
type AudioHeader struct {
	Size     int // of the whole frame, in bytes
	Rate     int // samples per second
	Samples  int // of the frame
	Channels int
	Layer    int // of MPEG audio; 3 is MP3
}

// Ticks is how long the frame lasts, of so many a second.
func (h *AudioHeader) Ticks(rate int) int { return (h.Samples*rate + h.Rate/2) / h.Rate }

// mpegBitRates are in kbit/s, by layer: of MPEG-1, and of MPEG-2, whose layers 2 and 3 have the same (ISO/IEC 11172-3
// §2.4.2.3, 13818-3 §2.4.2.3).
var mpegBitRates = [2][3][15]int{
	{
		{0, 32, 64, 96, 128, 160, 192, 224, 256, 288, 320, 352, 384, 416, 448},
		{0, 32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384},
		{0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320},
	},
	{
		{0, 32, 48, 56, 64, 80, 96, 112, 128, 144, 160, 176, 192, 224, 256},
		{0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160},
		{0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160},
	},
}

// MPEGHeader reads the first bytes of a frame of MPEG audio. Frames of a free bit rate are none.
func MPEGHeader(b []byte) (h AudioHeader, ok bool) {
	if len(b) < 4 || b[0] != 0xff || b[1]&0xe0 != 0xe0 {
		return h, false
	}
	version, layer, bits, rate := b[1]>>3&3, 4-int(b[1]>>1&3), b[2]>>4, b[2]>>2&3
	if version == 1 || layer == 4 || bits == 0 || bits == 15 || rate == 3 {
		return h, false
	}
	low := 1
	if version == 3 {
		low = 0
	}
	h = AudioHeader{Layer: layer, Samples: 1152, Channels: 2, Rate: []int{44100, 48000, 32000}[rate] >> low}
	if version == 0 { // "MPEG-2.5"
		h.Rate /= 2
	}
	if b[3]>>6 == 3 {
		h.Channels = 1
	}
	bitRate, padding := 1000*mpegBitRates[low][layer-1][bits], int(b[2]>>1&1)
	switch {
	case layer == 1:
		h.Samples, h.Size = 384, 4*(12*bitRate/h.Rate+padding)
		return h, true
	case layer == 3 && low == 1:
		h.Samples = 576
	}
	h.Size = h.Samples/8*bitRate/h.Rate + padding
	return h, true
}

// AC3Header reads the first bytes of a frame of AC-3 (ATSC A/52 §5.3).
func AC3Header(b []byte) (h AudioHeader, ok bool) {
	var sync ac3.SyncInfo
	if len(b) < 8 || sync.Unmarshal(b) != nil || b[5]>>3 > 10 { // above is E-AC-3
		return h, false
	}
	var info ac3.BSI
	if info.Unmarshal(b[5:]) != nil {
		return h, false
	}
	return AudioHeader{Size: sync.FrameSize(), Rate: sync.SampleRate(), Samples: 1536, Channels: info.ChannelCount()}, true
}

// mpeg takes whole frames, or a piece of one, out of a packet (RFC 2250 §3.5).
func (s *AudioDepacketizer) depacketizeMPEG(p []byte, emit func(frame []byte, ticks int)) {
	if len(p) < 4 {
		return
	}
	s.reassemble(p[4:], p[2]|p[3] == 0, MPEGHeader, emit)
}

// ac3 takes whole frames, or a piece of one, out of a packet (RFC 4184 §4.1).
func (s *AudioDepacketizer) depacketizeAC3(p []byte, emit func(frame []byte, ticks int)) {
	if len(p) < 2 {
		return
	}
	s.reassemble(p[2:], p[0]&3 != 3, AC3Header, emit)
}

// join cuts data into frames by their headers. begins says that a frame begins with it; else it goes on.
func (s *AudioDepacketizer) reassemble(data []byte, begins bool, read func([]byte) (AudioHeader, bool), emit func(frame []byte, ticks int)) {
	if begins {
		s.partial = s.partial[:0]
	} else if len(s.partial) == 0 {
		return // its beginning is lost
	}
	if len(s.partial) > 0 {
		s.partial = append(s.partial, data...)
		data = s.partial
	}
	for len(data) > 0 {
		h, ok := read(data)
		if !ok {
			break
		}
		if len(data) < h.Size {
			s.partial = append(s.partial[:0], data...)
			return
		}
		emit(data[:h.Size], h.Ticks(s.Rate))
		data = data[h.Size:]
	}
	s.partial = s.partial[:0]
}
