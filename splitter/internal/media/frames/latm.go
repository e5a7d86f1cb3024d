package frames

import (
	"bytes"
	"encoding/hex"
	"errors"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpfragmented"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media/codec"
)

const (
	maxLATMElement  = 64 << 10 // bytes of a fragmented audioMuxElement
	maxLATMElements = 16       // in one packet with in-band configuration
)

// A latmDepacketizer holds the state of an MP4A-LATM track (RFC 6416 §6).
type latmDepacketizer struct {
	decoder  rtpfragmented.Decoder
	buffered int // bytes in decoder, overhead included

	isInBand     bool             // the elements carry their configuration
	config       codec.LATMConfig // the last one in band
	hasFragments bool             // the source has fragmented an element
	isSkipping   bool             // the start of the current element may be lost
}

// configureLATM reads the parameters of RFC 6416 §7.3 from an fmtp attribute. Like ffmpeg, it needs only the
// AudioSpecificConfig within config: sources truncate or pad the rest.
func (s *AudioDepacketizer) configureLATM(fmtp string) {
	config, _ := hex.DecodeString(codec.FmtpValue(fmtp, "config"))
	cpresent := codec.FmtpValue(fmtp, "cpresent")
	s.latm = &latmDepacketizer{isInBand: cpresent == "1" || cpresent == "" && len(config) == 0}
	if s.setAACConfig(codec.ParseLATMConfig(config)) {
		return
	}
	isGuessed := s.setAACLC(s.Rate, s.Channels) && s.fitsADTS
	if !isGuessed {
		s.setAACLC(48000, 2)
	}
	s.lacksConfig.Store(!isGuessed || s.latm.isInBand || len(config) > 0)
}

// depacketizeLATM extracts the AAC frames of the AudioMuxElement that a packet completes. Only the marker bit delimits
// elements. If the source fragments them, packets after a loss are therefore dropped through the next marker bit.
func (s *AudioDepacketizer) depacketizeLATM(pkt []byte, afterLoss bool, put func(frame []byte)) {
	l, p, marker := s.latm, rtp.Payload(pkt), rtp.Marker(pkt)
	if afterLoss || l.buffered > maxLATMElement {
		l.decoder, l.buffered, l.isSkipping = rtpfragmented.Decoder{}, 0, l.hasFragments
	}
	if l.hasFragments = l.hasFragments || !marker; l.isSkipping {
		l.isSkipping = !marker
		return
	}
	l.buffered += len(p) + fragmentOverhead
	element, err := l.decoder.Decode(decoderPacket(p, rtp.Seq(pkt), marker))
	if errors.Is(err, rtpfragmented.ErrMorePacketsNeeded) {
		return
	}
	if l.buffered = 0; err != nil {
		l.isSkipping = !marker
		return
	}
	if l.isInBand && s.splitInBandLATM(element, put) {
		return
	}
	if l.config.Config == nil && !s.lacksConfig.Load() && (!afterLoss || splitLATM(element, func([]byte) {})) {
		splitLATM(element, put)
	}
}

// splitInBandLATM extracts the AAC frames from AudioMuxElements that may carry their configuration in band. If b holds
// anything but such elements and zero padding, it extracts nothing and returns false.
func (s *AudioDepacketizer) splitInBandLATM(b []byte, put func(frame []byte)) (ok bool) {
	type element struct {
		config codec.LATMConfig
		frames [][]byte
	}
	elements := make([]element, 0, maxLATMElements)
	for config := s.latm.config; len(bytes.TrimLeft(b, "\x00")) > 0; {
		frames, size := config.Split(nil, b)
		if size == 0 || len(elements) == maxLATMElements {
			return false
		}
		elements, b = append(elements, element{config, frames}), b[size:]
	}
	for _, e := range elements {
		ok = s.setAACConfig(e.config.Config)
		if s.lacksConfig.Store(!ok); !ok {
			return false
		}
		s.latm.config = e.config
		for _, frame := range e.frames {
			put(frame)
		}
	}
	return ok
}

// splitLATM extracts the AAC frames from AudioMuxElements that carry no configuration, and reports whether they fill b
// exactly. Each frame is preceded by length bytes, which are summed up to and including the first that is not 255. The
// mediacommon parser accepts only one such element.
func splitLATM(b []byte, put func(frame []byte)) (ok bool) {
	for len(b) > 0 {
		size := 0
		for more := true; more && len(b) > 0; b = b[1:] {
			size, more = size+int(b[0]), b[0] == 255
		}
		if size == 0 || size > len(b) {
			return false
		}
		put(b[:size])
		b = b[size:]
	}
	return true
}
