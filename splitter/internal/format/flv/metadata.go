package flv

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/splitter/internal/media"
	"weir/splitter/internal/media/codec"
)

// A declaration is what an encoder's onMetaData states for a track. What is unknown is zero.
type declaration struct {
	frameRate float64
	bitRate   int
	language  string
}

// declaredIn returns the declarations in the object of an onMetaData, or in an entry of its maps of tracks.
// Enhanced RTMP allows further keys there, but names none for the language.
func declaredIn(metadata amf0.Object) (video, audio declaration) {
	get := func(key string) float64 {
		rate, _ := metadata.GetFloat64(key)
		return rate
	}
	video.frameRate = cmp.Or(media.PlausibleFrameRate(get("framerate")), media.PlausibleFrameRate(get("fps")))
	video.bitRate = media.PlausibleBitRate(get("videodatarate"))
	audio.bitRate = media.PlausibleBitRate(get("audiodatarate"))
	for _, key := range []string{"audiolanguage", "language", "lang"} {
		code, _ := metadata.GetString(key)
		audio.language = cmp.Or(audio.language, media.LanguageTag(code))
	}
	return video, audio
}

// declaring returns a copy of f with what is declared. f may be nil.
func (f *trackFormat) declaring(d declaration) *trackFormat {
	if f == nil {
		return nil
	}
	with := *f
	with.FrameRate, with.BitRate, with.Language = d.frameRate, d.bitRate, cmp.Or(d.language, f.Language)
	return &with
}

func (v *videoOutput) metadata() amf0.ECMAArray {
	id := 7
	if v.codec != h264 {
		id = int(binary.BigEndian.Uint32([]byte(v.codec)))
	}
	return amf0.ECMAArray{
		number("videocodecid", id), number("width", v.params.Width), number("height", v.params.Height),
		number("framerate", cmp.Or(v.FrameRate, media.PlausibleFrameRate(spsFrameRate(v.params)))),
		number("videodatarate", float64(v.BitRate)/1000),
	}
}

func spsFrameRate(p *media.VideoParams) float64 {
	switch {
	case p.H264 != nil:
		return p.H264.FPS()
	case p.H265 != nil:
		return p.H265.FPS()
	}
	return 0
}

func (a *audioOutput) metadata() amf0.ECMAArray {
	all := amf0.ECMAArray{number("audiocodecid", a.id), number("audiodatarate", float64(a.BitRate)/1000)}
	if a.params.Codec == media.MPEGAudio { // its SDP has neither the sample rate nor the channels
		return all
	}
	all = append(all, number("audiosamplerate", a.ClockRate), number("audiosamplesize", 16))
	channels := a.params.Channels
	switch a.params.Codec {
	case media.EAC3: // nor has this the channels
		return all
	case media.AAC:
		channels = codec.AACChannels(&a.params.AAC)
	}
	return append(all, number("audiochannels", channels), amf0.ObjectEntry{Key: "stereo", Value: channels == 2})
}

func number[T int | float64](key string, n T) amf0.ObjectEntry {
	return amf0.ObjectEntry{Key: key, Value: float64(n)}
}

// encodeMetadata returns the body of an onMetaData tag. It leaves out the numbers that are 0.
func encodeMetadata(all amf0.ECMAArray) []byte {
	all = slices.DeleteFunc(all, func(e amf0.ObjectEntry) bool { return e.Value == 0.0 })
	return EncodeAMF("onMetaData", append(all, amf0.ObjectEntry{Key: "encoder", Value: "Weir"}))
}
