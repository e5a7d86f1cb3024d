package mp4

import (
	"bytes"
	"cmp"
	"strconv"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy/sdp"
	"weir/splitter/frames"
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

	aacConfig []byte // the AudioSpecificConfig in trackConfig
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
func (v *audioFormat) setConfig(codec, kind string, channels int, config []byte) *audioFormat {
	v.trackConfig = trackConfig{
		codec: codec, handler: "soun", timescale: v.Rate, sampleRate: v.Rate, channels: channels,
		entry: audioSampleEntry(kind, channels, v.Rate, config),
	}
	return v
}

// audioSampleEntry returns an audio sample entry (ISO/IEC 14496-12 §12.2.3) that ends with the box config.
func audioSampleEntry(kind string, channels, rate int, config []byte) []byte {
	return box(kind, uint16s(0, 0, 0, 1), uint32s(0, 0), uint16s(channels, 16, 0, 0), uint32s(rate&0xffff<<16), config)
}

func (v *audioFormat) aac() *audioFormat {
	ticks := 1024 * v.Rate / v.AAC.SampleRate
	v.silence, v.aacConfig = nil, v.Config
	switch v.AAC.ChannelCount {
	case 1:
		v.silence = func() ([]byte, int) { return SilentMono, ticks }
	case 2:
		v.silence = func() ([]byte, int) { return SilentStereo, ticks }
	}
	objectType := int(cmp.Or(v.AAC.ExtensionType, v.AAC.Type))
	if objectType <= 4 { // browsers reject the codec strings of Main, SSR and LTP, which cameras declare for AAC-LC
		objectType = 2
	}
	name, config := "mp4a.40."+strconv.Itoa(objectType), esds(0x40, v.Config)
	v.setConfig(name, "mp4a", v.AAC.ChannelCount, config)
	if v.Rate != v.AAC.SampleRate && v.Rate != 2*v.AAC.SampleRate { // the RTP clock is not the sample rate
		v.sampleRate = cmp.Or(v.AAC.ExtensionSampleRate, v.AAC.SampleRate)
		v.entry = audioSampleEntry("mp4a", v.channels, v.sampleRate, config)
	}
	return v
}

// isOutdated reports whether the stream's AAC configuration has changed since the MP4 sample entry was built.
func (v *audioFormat) isOutdated() bool { return !bytes.Equal(v.Config, v.aacConfig) }

// esds returns an esds box (ISO/IEC 14496-14 §5.6) for an object type. config is the AudioSpecificConfig for AAC, and
// otherwise nil.
func esds(object byte, config []byte) []byte {
	descriptor := func(tag byte, body ...byte) []byte { return append([]byte{tag, byte(len(body))}, body...) }
	decoder := append([]byte{object, 0x15, 0, 0, 0}, uint32s(0, 0)...)
	if config != nil {
		decoder = append(decoder, descriptor(5, config...)...)
	}
	stream := append([]byte{0, 1, 0}, descriptor(4, decoder...)...)
	return fullBox("esds", 0, 0, descriptor(3, append(stream, descriptor(6, 2)...)...))
}

// opus configures the track for Opus ("Encapsulation of Opus in ISO Base Media File Format" §4.3.2).
func (v *audioFormat) opus() *audioFormat {
	v.silence = func() ([]byte, int) { return SilentOpus, 960 }
	info := append([]byte{0, 2}, uint16s(312)...) // pre-skip in samples
	return v.setConfig("Opus", "Opus", 2, box("dOps", info, uint32s(48000), uint16s(0), []byte{0}))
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
	return v.setConfig("fLaC", "fLaC", channels,
		fullBox("dfLa", 0, 0, []byte{0x80, 0, 0, 34}, flacStreamInfo(rate, channels)))
}
