package mp4

import (
	"bytes"
	"strconv"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/proxy/sdp"
	"weir/splitter/frames"
)

// Silent frames of AAC-LC with 1024 samples, and of Opus with 20 ms. They are not to be changed.
var (
	SilentMono   = []byte{0, 0, 0, 7}
	SilentStereo = []byte{0x21, 0, 0, 0, 0, 0x1c}
	SilentOpus   = []byte{0xf8, 0xff, 0xfe}
)

// A voice is how a codec of sound goes into MP4.
type voice struct {
	form
	*frames.AudioDepacketizer
	pack    func(frame []byte) []byte        // makes a sample of a frame
	silence func() (frame []byte, ticks int) // nil: there is none to fill gaps with
}

// voiceOf is nil for what MP4 or browsers do not know.
func voiceOf(m *sdp.Media) *voice {
	s := frames.NewAudioDepacketizer(m)
	if s == nil {
		return nil
	}
	v := &voice{AudioDepacketizer: s, pack: bytes.Clone}
	switch s.Voice {
	case frames.AAC:
		return v.aac()
	case frames.Opus:
		return v.opus()
	case frames.Mulaw:
		return v.telephone(func(b []byte) []byte { var c g711.Mulaw; c.Unmarshal(b); return c })
	case frames.Alaw:
		return v.telephone(func(b []byte) []byte { var c g711.Alaw; c.Unmarshal(b); return c })
	}
	return nil
}

// declare fills in the form of sound.
func (v *voice) declare(codec, kind string, channels int, config []byte) *voice {
	v.form = form{codec: codec, kind: "soun", rate: v.Rate, hertz: v.Rate, parts: channels, entry: soundEntry(kind, channels, v.Rate, config)}
	return v
}

// soundEntry is a sample entry (ISO/IEC 14496-12 §12.2.3) that ends with config.
func soundEntry(kind string, channels, rate int, config []byte) []byte {
	return box(kind, halves(0, 0, 0, 1), words(0, 0), halves(channels, 16, 0, 0), words(rate&0xffff<<16), config)
}

func (v *voice) aac() *voice {
	ticks := 1024 * v.Rate / v.AAC.SampleRate
	switch v.AAC.ChannelCount {
	case 1:
		v.silence = func() ([]byte, int) { return SilentMono, ticks }
	case 2:
		v.silence = func() ([]byte, int) { return SilentStereo, ticks }
	}
	return v.declare("mp4a.40."+strconv.Itoa(int(v.AAC.Type)), "mp4a", v.AAC.ChannelCount, elementary(0x40, v.Config))
}

// elementary is an esds (ISO/IEC 14496-14 §5.6) of an object type. AAC has a configuration.
func elementary(object byte, config []byte) []byte {
	descriptor := func(tag byte, body ...byte) []byte { return append([]byte{tag, byte(len(body))}, body...) }
	decoder := append([]byte{object, 0x15, 0, 0, 0}, words(0, 0)...)
	if config != nil {
		decoder = append(decoder, descriptor(5, config...)...)
	}
	stream := append([]byte{0, 1, 0}, descriptor(4, decoder...)...)
	return full("esds", 0, 0, descriptor(3, append(stream, descriptor(6, 2)...)...))
}

// opus has the box of "Encapsulation of Opus in ISO Base Media File Format" §4.3.2.
func (v *voice) opus() *voice {
	v.silence = func() ([]byte, int) { return SilentOpus, 960 }
	about := append([]byte{0, 2}, halves(312)...) // samples that a decoder needs to settle
	return v.declare("opus", "Opus", 2, box("dOps", about, words(48000), halves(0), []byte{0}))
}

// telephone is G.711, which MP4 does not know, as FLAC, which needs no encoder.
func (v *voice) telephone(decode func([]byte) []byte) *voice {
	rate, channels := v.Rate, v.Channels
	if channels > 2 {
		return nil
	}
	at := 0
	pack := func(samples []byte) []byte {
		n := len(samples) / 2 / channels
		frame := flac(at, channels, samples[:2*n*channels])
		at += n
		return frame
	}
	v.pack = func(frame []byte) []byte { return pack(decode(frame)) }
	v.silence = func() ([]byte, int) { return pack(make([]byte, 2*channels*(rate/50))), rate / 50 }
	return v.declare("flac", "fLaC", channels, full("dfLa", 0, 0, []byte{0x80, 0, 0, 34}, flacInfo(rate, channels)))
}
