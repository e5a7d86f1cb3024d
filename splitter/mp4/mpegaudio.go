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
func findMPEGAudio(media []sdp.Media) *audioTrack {
	for i := range media {
		if s := frames.NewAudioDepacketizer(&media[i]); s != nil && s.Voice == frames.MPEG && media[i].IsPlayable() {
			return &audioTrack{audioFormat: audioFormat{AudioDepacketizer: s, pack: bytes.Clone}, track: i}
		}
	}
	return nil
}

// unheardOf names the codec of sound that no browser plays beside pictures, for the page to say so; "" if there is none.
func omittedAudioName(media []sdp.Media) string {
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
func (p *Packager) updateMPEGInit(frame []byte) {
	h, ok := frames.MPEGHeader(frame)
	if !ok || p.init != nil && p.init.Layer == h.Layer && p.init.configs[0].sampleRate == h.Rate {
		return
	}
	p.publishAudio()
	p.init = newInitSegment([]*trackConfig{mpegAudioConfig(&h, p.audio.Rate)})
	p.init.Layer = h.Layer
}

// mpegForm has the object types of ISO/IEC 14496-1 §7.2.6.6: MPEG-2 is what has lower rates.
func mpegAudioConfig(h *frames.AudioHeader, rate int) *trackConfig {
	object := byte(0x6b)
	if h.Rate < 32000 {
		object = 0x69
	}
	return &trackConfig{codec: fmt.Sprintf("mp4a.%X", object), handler: "soun", timescale: rate, sampleRate: h.Rate, channels: h.Channels,
		entry: audioSampleEntry("mp4a", h.Channels, h.Rate, esds(object, nil))}
}
