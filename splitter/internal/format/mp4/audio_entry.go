package mp4

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"

	"github.com/bluenviron/mediacommon/v2/pkg/codecs/g711"

	"weir/splitter/internal/format/mp4/audioentry"
	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
	"weir/splitter/internal/media/frames"
)

// Silent frames: AAC-LC of 1024 samples, and Opus of 20 ms. They must not be modified.
var (
	SilentMono   = []byte{0, 0, 0, 7}
	SilentStereo = []byte{0x21, 0, 0, 0, 0, 0x1c}
	SilentOpus   = []byte{0xf8, 0xff, 0xfe}
)

// An audioFormat describes how one audio codec is stored in MP4.
type audioFormat struct {
	TrackConfig
	track   media.Track
	params  *media.AudioParams               // those of the last frame
	pack    func(frame []byte) []byte        // converts a frame to a newly allocated sample
	silence func() (frame []byte, ticks int) // nil if gaps cannot be filled
	spare   []byte                           // empty; clone uses its capacity

	aacConfig            []byte           // the AudioSpecificConfig from which TrackConfig was built
	entryADTS, frameADTS codec.ADTSConfig // the same, and that of the last frame
	isLayoutNew          bool             // decoders may not know the layout of the next frame
}

// newPlainFormat returns a format without a sample entry, whose samples are the frames.
func newPlainFormat(t *media.Track) *audioFormat {
	v := &audioFormat{track: *t, params: frames.AudioParamsOf(t)}
	v.pack = v.clone
	return v
}

// clone copies a frame. Allocating each on its own took half the time of packaging a further audio track.
func (v *audioFormat) clone(frame []byte) []byte {
	const chunkSize = 4 << 10
	if cap(v.spare) < len(frame) {
		v.spare = make([]byte, 0, max(chunkSize, len(frame)))
	}
	b := append(v.spare, frame...)
	v.spare = b[len(b):]
	return slices.Clip(b)
}

// newAudioFormat returns the MP4 format of an audio track, or nil if browsers do not play its codec in an MP4.
func newAudioFormat(t *media.Track) *audioFormat {
	v := newPlainFormat(t)
	if v.params == nil {
		return nil
	}
	switch v.params.Codec {
	case media.MPEGAudio: // see initOf
		return v
	case media.AAC:
		return v.aac()
	case media.Opus:
		return v.opus()
	case media.Mulaw:
		return v.g711(func(b []byte) []byte { var c g711.Mulaw; c.Unmarshal(b); return c })
	case media.Alaw:
		return v.g711(func(b []byte) []byte { var c g711.Alaw; c.Unmarshal(b); return c })
	}
	return nil
}

// setConfig sets the audio track's codec string and sample entry.
func (v *audioFormat) setConfig(codec string, channels int, entry audioentry.Entry) *audioFormat {
	v.TrackConfig = *newConfig(media.Audio, codec, v.track.ClockRate, channels)
	v.SampleRate, v.BitRate, v.Entry = v.ClockRate, v.track.BitRate, entry.Bytes()
	return v
}

func (v *audioFormat) aac() *audioFormat {
	config, rate := &v.params.AAC, v.track.ClockRate
	v.aacConfig, v.entryADTS = v.params.Config, v.params.ADTS
	v.frameADTS, v.silence, v.pack = v.entryADTS, nil, v.packAAC
	if ticks := 1024 * rate / config.SampleRate; v.entryADTS.Channels() > 0 {
		v.silence = func() ([]byte, int) { return v.packAAC(v.frameADTS.Silence()), ticks }
	}
	objectType := int(cmp.Or(config.ExtensionType, config.Type))
	if objectType <= 4 { // browsers reject the codec strings of Main, SSR and LTP, which cameras declare for AAC-LC
		objectType = 2
	}
	if rate != config.SampleRate && rate != 2*config.SampleRate { // the RTP clock is not the sample rate
		rate = cmp.Or(config.ExtensionSampleRate, config.SampleRate)
	}
	v.setConfig("mp4a.40."+strconv.Itoa(objectType), codec.AACChannels(config), audioentry.AAC(v.aacConfig, rate))
	v.SampleRate = rate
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
	return v.clone(frame)
}

// isOutdated reports whether the stream's AAC configuration has changed since the MP4 sample entry was built.
func (v *audioFormat) isOutdated() bool {
	return v.params.Codec == media.AAC && !bytes.Equal(v.params.Config, v.aacConfig)
}

func (v *audioFormat) opus() *audioFormat {
	silent := codec.OpusMapping(v.params.Config).Silence()
	v.silence = func() ([]byte, int) { return silent, 960 }
	return v.setConfig("Opus", v.params.Channels, audioentry.Opus(v.params.Config))
}

// g711 configures the track for G.711, which browsers do not play in MP4. It is decoded and stored as uncompressed
// FLAC, which needs no encoder.
func (v *audioFormat) g711(decode func([]byte) []byte) *audioFormat {
	rate, channels := v.track.ClockRate, v.params.Channels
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

// rawCodecString is the codec string of raw audio. It is a private object type, which no manifest has.
const rawCodecString = "mp4a.DD"

func (v *audioFormat) raw(r *media.RawAudio) *audioFormat {
	samples := r.Rate / 50 &^ 7 // in whole bytes
	silent := bytes.Repeat([]byte{r.Silence}, samples*r.Channels*r.Bits/8)
	v.silence = func() ([]byte, int) { return silent, int(v.track.Ticks(r.Duration(silent))) }
	v.params = &media.AudioParams{Codec: v.track.Codec, Channels: r.Channels}
	return v.setConfig(rawCodecString, r.Channels, audioentry.Raw(r))
}

// isDescribedByFrames reports whether the SDP lacks what the sample entry needs; see initOf.
func (v *audioFormat) isDescribedByFrames() bool {
	return media.Is(media.MPEGAudio, media.AC3, media.EAC3)(&v.track)
}

// initOf returns the init segment for a frame of MPEG audio, AC-3 or E-AC-3, or nil if that is invalid. With isPacked,
// it has InitSegment.Layer.
func (v *audioFormat) initOf(frame []byte, isPacked bool) *InitSegment {
	if v.params.Codec != media.MPEGAudio {
		return v.ac3Init(frame)
	}
	h, ok := frames.MPEGHeader(frame)
	if !ok {
		return nil
	}
	init := InitSegmentOf(mpegAudioConfig(&h, v.track.ClockRate))
	if isPacked {
		init.Layer = h.Layer
	}
	return init
}

func (v *audioFormat) ac3Init(frame []byte) *InitSegment {
	h, ok := codec.ParseAC3(frame)
	if !ok {
		return nil
	}
	entry := audioentry.AC3(frame)
	v.setConfig(entry.Type(), h.Channels(), entry)
	return InitSegmentOf(new(v.TrackConfig))
}
