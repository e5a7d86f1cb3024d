package mp4

import (
	"bytes"
	"fmt"
	"strings"

	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/audioentry"
	"weir/splitter/internal/format/codec"
)

// findMPEGAudio returns the first MPEG audio track, or nil. Such a track is used only in audio-only output, because
// browsers refuse an MP4 with both MPEG audio and video.
func findMPEGAudio(media []sdp.Media) *audioTrack {
	for i := range media {
		if s := frames.NewAudioDepacketizer(&media[i]); s != nil && s.Voice == frames.MPEG && media[i].IsPlayable() {
			return &audioTrack{audioFormat: &audioFormat{AudioDepacketizer: s, pack: bytes.Clone}, track: i}
		}
	}
	return nil
}

// omittedAudioName returns the name of the first audio codec in media, or "". The player page shows it to explain why a
// video has no audio.
func omittedAudioName(media []sdp.Media) string {
	for i := range media {
		m := &media[i]
		if m.Type != "audio" || !m.IsPlayable() {
			continue
		}
		switch name := strings.ToUpper(m.Encoding); frames.AudioCodec(name) {
		case frames.MPEG:
			return "MPEG audio"
		default:
			return codec.Name(name)
		}
	}
	return ""
}

// updateMPEGInit builds a new init segment if an MPEG audio frame has a new layer or sample rate. The SDP gives
// neither.
func (p *Packager) updateMPEGInit(frame []byte) {
	h, ok := frames.MPEGHeader(frame)
	if !ok || p.init != nil && p.init.Layer == h.Layer && p.init.configs[0].sampleRate == h.Rate {
		return
	}
	p.publishAudio()
	p.init = newInitSegment([]*trackConfig{mpegAudioConfig(&h, p.audio.Rate)})
	p.init.Layer = h.Layer
}

// mpegAudioConfig returns the track configuration for MPEG audio.
func mpegAudioConfig(h *frames.AudioHeader, rate int) *trackConfig {
	e := audioentry.MPEG(h)
	return &trackConfig{
		codec: fmt.Sprintf("mp4a.%X", e.Esds.DecConfigDescriptor.ObjectType), handler: "soun", timescale: rate,
		sampleRate: h.Rate, channels: h.Channels, entry: e.Bytes(),
	}
}
