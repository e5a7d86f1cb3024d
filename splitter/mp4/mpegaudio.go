package mp4

import (
	"bytes"
	"fmt"
	"strings"

	"weir/proxy/sdp"
	"weir/splitter/frames"
)

// stationOf is the first track of MPEG audio, nil for none. Where there is anything else it is left out: browsers refuse
// pictures that have it beside them in MP4.
func stationOf(media []sdp.Media) *sounds {
	for i := range media {
		if s := frames.NewAudioDepacketizer(&media[i]); s != nil && s.Voice == frames.MPEG && media[i].IsPlayable() {
			return &sounds{voice: voice{AudioDepacketizer: s, pack: bytes.Clone}, track: i}
		}
	}
	return nil
}

// unheardOf names the codec of sound that no browser plays beside pictures, for the page to say so; "" if there is none.
func unheardOf(media []sdp.Media) string {
	for i := range media {
		m := &media[i]
		if m.Type != "audio" || !m.IsPlayable() {
			continue
		}
		switch name := strings.ToUpper(m.Encoding); frames.AudioCodec(name) {
		case frames.MPEG:
			return "MPEG audio"
		case frames.AC3:
			return "AC-3"
		default:
			return name
		}
	}
	return ""
}

// declareMPEG makes a head by a frame of MPEG audio, if that is not like the one before: descriptions do not tell.
func (p *Packager) declareMPEG(frame []byte) {
	h, ok := frames.MPEGHeader(frame)
	if !ok || p.head != nil && p.head.Layer == h.Layer && p.head.forms[0].hertz == h.Rate {
		return
	}
	p.appendSound()
	p.head = newHead([]*form{mpegForm(&h, p.audio.Rate)})
	p.head.Layer = h.Layer
}

// mpegForm has the object types of ISO/IEC 14496-1 §7.2.6.6: MPEG-2 is what has lower rates.
func mpegForm(h *frames.AudioHeader, rate int) *form {
	object := byte(0x6b)
	if h.Rate < 32000 {
		object = 0x69
	}
	return &form{codec: fmt.Sprintf("mp4a.%X", object), kind: "soun", rate: rate, hertz: h.Rate, parts: h.Channels,
		entry: soundEntry("mp4a", h.Channels, h.Rate, elementary(object, nil))}
}
