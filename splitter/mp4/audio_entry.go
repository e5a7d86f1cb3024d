package mp4

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/audioentry"
	"weir/splitter/internal/format/codec"
)

// Silent frames: AAC-LC of 1024 samples, and Opus of 20 ms. They must not be modified.
var (
	SilentMono   = []byte{0, 0, 0, 7}
	SilentStereo = []byte{0x21, 0, 0, 0, 0, 0x1c}
	SilentOpus   = []byte{0xf8, 0xff, 0xfe}
)

// An audioFormat describes how one audio codec is stored in MP4.
type audioFormat struct {
	trackConfig
	*frames.AudioDepacketizer
	pack    func(frame []byte) []byte        // converts a frame to a newly allocated sample
	silence func() (frame []byte, ticks int) // nil if gaps cannot be filled

	aacConfig            []byte           // the AudioSpecificConfig from which trackConfig was built
	entryADTS, frameADTS codec.ADTSConfig // the same, and that of the last frame
	isLayoutNew          bool             // decoders may not know the layout of the next frame
}

// newAudioFormat returns the MP4 format of an audio track, or nil if browsers do not play its codec in an MP4 with
// video.
func newAudioFormat(m *sdp.Media) *audioFormat {
	s := frames.NewAudioDepacketizer(m)
	if s == nil {
		return nil
	}
	v := &audioFormat{AudioDepacketizer: s, pack: bytes.Clone}
	switch s.Voice {
	case frames.AAC:
		return v.aac()
	case frames.Opus:
		return v.opus()
	case frames.Mulaw:
		return v.g711(func(b []byte) []byte { var c g711.Mulaw; c.Unmarshal(b); return c })
	case frames.Alaw:
		return v.g711(func(b []byte) []byte { var c g711.Alaw; c.Unmarshal(b); return c })
	}
	return nil
}

// setConfig sets the audio track's codec string and sample entry.
func (v *audioFormat) setConfig(codec string, channels int, entry audioentry.Entry) *audioFormat {
	v.trackConfig = trackConfig{
		codec: codec, handler: "soun", timescale: v.Rate, sampleRate: v.Rate, channels: channels, entry: entry.Bytes(),
	}
	return v
}

func (v *audioFormat) aac() *audioFormat {
	v.aacConfig = v.Config
	v.entryADTS, _ = v.ADTS()
	v.frameADTS, v.silence, v.pack = v.entryADTS, nil, v.packAAC
	if ticks := 1024 * v.Rate / v.AAC.SampleRate; v.entryADTS.Channels() > 0 {
		v.silence = func() ([]byte, int) { return v.packAAC(v.frameADTS.Silence()), ticks }
	}
	objectType := int(cmp.Or(v.AAC.ExtensionType, v.AAC.Type))
	if objectType <= 4 { // browsers reject the codec strings of Main, SSR and LTP, which cameras declare for AAC-LC
		objectType = 2
	}
	rate := v.Rate
	if rate != v.AAC.SampleRate && rate != 2*v.AAC.SampleRate { // the RTP clock is not the sample rate
		rate = cmp.Or(v.AAC.ExtensionSampleRate, v.AAC.SampleRate)
	}
	v.setConfig("mp4a.40."+strconv.Itoa(objectType), codec.AACChannels(&v.AAC), audioentry.AAC(v.Config, rate))
	v.sampleRate = rate
	return v
}

// packAAC returns the sample for an AAC frame. It names the frame's layout in band if the sample entry does not, and
// once more after that.
func (v *audioFormat) packAAC(frame []byte) []byte {
	differs := v.frameADTS != v.entryADTS || v.frameADTS.HasPCE()
	if differs || v.isLayoutNew {
		frame = v.frameADTS.WithPCE(frame)
	}
	v.isLayoutNew = differs
	return bytes.Clone(frame)
}

// isOutdated reports whether the stream's AAC configuration has changed since the MP4 sample entry was built.
func (v *audioFormat) isOutdated() bool {
	return v.Voice == frames.AAC && !bytes.Equal(v.Config, v.aacConfig)
}

func (v *audioFormat) opus() *audioFormat {
	silent := codec.OpusMapping(v.Config).Silence()
	v.silence = func() ([]byte, int) { return silent, 960 }
	return v.setConfig("Opus", v.Channels, audioentry.Opus(v.Config))
}

// g711 configures the track for G.711, which browsers do not play in MP4. It is decoded and stored as uncompressed
// FLAC, which needs no encoder.
func (v *audioFormat) g711(decode func([]byte) []byte) *audioFormat {
	rate, channels := v.Rate, v.Channels
	if channels > 2 {
		return nil
	}
	at := 0
	pack := func(samples []byte) []byte {
		n := len(samples) / 2 / channels
		frame := flacFrame(at, channels, samples[:2*n*channels])
		at += n
		return frame
	}
	v.pack = func(frame []byte) []byte { return pack(decode(frame)) }
	v.silence = func() ([]byte, int) { return pack(make([]byte, 2*channels*(rate/50))), rate / 50 }
	return v.setConfig("fLaC", channels, audioentry.FLAC(flacStreamInfo(rate, channels), rate, channels))
}
