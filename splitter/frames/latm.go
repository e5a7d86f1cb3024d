package frames

import (
	"bytes"
	"encoding/hex"
	"errors"

	"github.com/bluenviron/gortsplib/v4/pkg/format/rtpfragmented"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"

	"weir/proxy/rtp"
)

const (
	maxLATMElement  = 64 << 10 // bytes of a fragmented audioMuxElement
	maxLATMHeader   = 16       // bytes before the first frame's length, in an element that does not end its packet
	maxLATMElements = 16       // in one packet with in-band configuration
)

// A latmDepacketizer holds the state of an MP4A-LATM track (RFC 6416 §6).
type latmDepacketizer struct {
	decoder  rtpfragmented.Decoder
	buffered int // bytes in decoder, overhead included

	isInBand     bool                        // the elements carry their configuration
	config       *mpeg4audio.StreamMuxConfig // the last one in band
	hasFragments bool                        // the source has fragmented an element
	isSkipping   bool                        // the start of the current element may be lost
}

// configureLATM reads the parameters of RFC 6416 §7.3 from an fmtp attribute. Like ffmpeg, it needs only the
// AudioSpecificConfig within config: sources truncate or pad the rest.
func (s *AudioDepacketizer) configureLATM(fmtp string) {
	config, _ := hex.DecodeString(fmtpValue(fmtp, "config"))
	cpresent := fmtpValue(fmtp, "cpresent")
	s.latm = &latmDepacketizer{isInBand: cpresent == "1" || cpresent == "" && len(config) == 0}
	var c mpeg4audio.StreamMuxConfig
	c.Unmarshal(config) //nolint:errcheck // fills in the fields up to the error
	if s.setLATMConfig(&c) {
		return
	}
	isGuessed := s.setAACConfig(aacLC(s.Rate, s.Channels))
	if !isGuessed {
		s.setAACConfig(aacLC(48000, 2))
	}
	s.lacksConfig.Store(!isGuessed || s.latm.isInBand || len(config) > 0)
}

// setLATMConfig switches to the configuration of the first layer of the first program.
func (s *AudioDepacketizer) setLATMConfig(c *mpeg4audio.StreamMuxConfig) (ok bool) {
	if len(c.Programs) == 0 || len(c.Programs[0].Layers) == 0 {
		return false
	}
	audio := c.Programs[0].Layers[0].AudioSpecificConfig
	ok = audio != nil && audio.ChannelCount > 0 && s.setAACConfig(*audio)
	s.lacksConfig.Store(!ok)
	return ok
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
	if l.config == nil && !s.lacksConfig.Load() && (!afterLoss || splitLATM(element, func([]byte) {})) {
		splitLATM(element, put)
	}
}

// splitInBandLATM extracts the AAC frames from AudioMuxElements that may carry their configuration in band. If b holds
// anything but such elements and zero padding, it extracts nothing and returns false.
func (s *AudioDepacketizer) splitInBandLATM(b []byte, put func(frame []byte)) (ok bool) {
	elements := make([]mpeg4audio.AudioMuxElement, 0, maxLATMElements)
	for config := s.latm.config; len(bytes.TrimLeft(b, "\x00")) > 0; {
		e, size := parseLATMElement(b, config)
		if size == 0 || len(elements) == maxLATMElements {
			return false
		}
		elements, config, b = append(elements, e), e.StreamMuxConfig, b[size:]
	}
	for _, e := range elements {
		if !s.setLATMConfig(e.StreamMuxConfig) {
			return false
		}
		s.latm.config = e.StreamMuxConfig
		for _, subframe := range e.Payloads {
			put(subframe[0][0])
		}
	}
	return len(elements) > 0
}

// parseLATMElement parses the AudioMuxElement at the start of b, and returns its size, or 0 if it is invalid. The
// mediacommon parser rejects trailing bytes without saying where they start. parseLATMElement therefore tries each size
// upward from the total size of the element's frames.
func parseLATMElement(b []byte, config *mpeg4audio.StreamMuxConfig) (e mpeg4audio.AudioMuxElement, size int) {
	parses := func(n int) bool {
		e = mpeg4audio.AudioMuxElement{MuxConfigPresent: true, StreamMuxConfig: config}
		return e.Unmarshal(b[:n]) == nil
	}
	if parses(len(b)) {
		return e, len(b)
	}
	least := 0
	for _, subframe := range e.Payloads {
		if len(subframe) == 0 || len(subframe[0]) == 0 {
			return e, 0
		}
		n := len(subframe[0][0])
		least += n + n/255 + 1
	}
	for size = least + 1; least > 0 && size < min(len(b), least+maxLATMHeader); size++ {
		if parses(size) {
			return e, size
		}
	}
	return e, 0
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
