package frames

import "weir/splitter/internal/media/codec"

// An AudioHeader holds the header fields of an MPEG audio or AC-3 frame.
type AudioHeader struct {
	Size     int // of the whole frame, in bytes
	Rate     int // sample rate in Hz
	Samples  int // per channel in this frame
	Channels int
	Layer    int // MPEG audio layer; 3 is MP3
}

// Ticks returns the frame's duration at the given clock rate, rounded.
func (h *AudioHeader) Ticks(rate int) int { return (h.Samples*rate + h.Rate/2) / h.Rate }

// mpegBitRates holds bit rates in kbit/s, indexed by version (MPEG-1, MPEG-2), layer and bit rate index (ISO/IEC
// 11172-3 §2.4.2.3, 13818-3 §2.4.2.3).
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

// MPEGHeader parses the header of an MPEG audio frame. It rejects free-format frames.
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
	if version == 0 { // MPEG-2.5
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

// AC3Header parses the header of an AC-3 frame (ATSC A/52 §5.3).
func AC3Header(b []byte) (h AudioHeader, ok bool) {
	if h, ok = syncframeHeader(b); !ok || len(b) < 8 || b[5]>>3 > 10 { // a higher bsid is E-AC-3
		return AudioHeader{}, false
	}
	return h, true
}

// syncframeHeader parses the header of an AC-3 or E-AC-3 syncframe.
func syncframeHeader(b []byte) (AudioHeader, bool) {
	h, ok := codec.ParseAC3(b)
	return AudioHeader{Size: h.Size, Rate: h.Rate, Samples: h.Samples, Channels: h.Channels()}, ok
}

// depacketizeMPEG handles a payload of whole MPEG audio frames or of one fragment (RFC 2250 §3.5).
func (s *AudioDepacketizer) depacketizeMPEG(p []byte, emit func(frame []byte, ticks int)) {
	if len(p) < 4 {
		return
	}
	s.reassemble(p[4:], p[2]|p[3] == 0, MPEGHeader, emit)
}

// depacketizeAC3 handles a payload of whole AC-3 frames or of one fragment (RFC 4184 §4.1).
func (s *AudioDepacketizer) depacketizeAC3(p []byte, emit func(frame []byte, ticks int)) {
	if len(p) < 2 {
		return
	}
	s.reassemble(p[2:], p[0]&3 != 3, AC3Header, emit)
}

// An eac3Assembler joins an E-AC-3 syncframe and those of the other substreams that follow it.
type eac3Assembler struct {
	frame []byte
	ts    uint32
	ticks int
}

// maxEAC3Frame bounds an eac3Assembler, in bytes. The highest bitrate gives 24 KiB.
const maxEAC3Frame = 32 << 10

// depacketizeEAC3 handles a payload of whole syncframes or of one fragment (RFC 4598 §4.1). A frame is complete when
// the next one starts.
func (s *AudioDepacketizer) depacketizeEAC3(p []byte, ts uint32, put func(frame []byte, ts uint32, ticks int)) {
	if len(p) < 2 {
		return
	}
	a := &s.eac3
	s.reassemble(p[2:], p[0]&1 == 0 || len(s.partial) == 0, syncframeHeader, func(syncframe []byte, ticks int) {
		if h, _ := codec.ParseAC3(syncframe); h.IsPrimary() {
			if a.ticks > 0 {
				put(a.frame, a.ts, a.ticks)
			}
			a.frame, a.ts, a.ticks = a.frame[:0], ts, ticks
			ts += uint32(ticks)
		}
		if len(a.frame)+len(syncframe) <= maxEAC3Frame {
			a.frame = append(a.frame, syncframe...)
		}
	})
}

// reassemble splits data into frames by their headers, and keeps an incomplete last frame. begins is false if data
// continues a frame.
func (s *AudioDepacketizer) reassemble(
	data []byte, begins bool, read func([]byte) (AudioHeader, bool), emit func(frame []byte, ticks int),
) {
	if begins {
		s.partial = s.partial[:0]
	} else if len(s.partial) == 0 {
		return // the first fragment was lost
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
