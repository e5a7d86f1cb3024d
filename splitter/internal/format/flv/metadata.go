package flv

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/proxy/sdp"
	"weir/splitter/frames"
	"weir/splitter/internal/format/codec"
)

// Rates above these are mistakes, such as a time base given as the frame rate.
const (
	maxFrameRate = 300
	maxDataRate  = 1e6 // kbit/s
)

// declaredRates are the rates that the sender of a track has stated. What is unknown is 0.
type declaredRates struct {
	frames float64 // per second
	data   float64 // kbit/s
}

// ratesOf returns the rates in a track's SDP. a=x-datarate holds the bit rate from an encoder's onMetaData. That is not
// b=AS, by which admission control reserves bandwidth, because some encoders state any number.
func ratesOf(m *sdp.Media) declaredRates {
	frameRate, _ := strconv.ParseFloat(m.Attribute("framerate"), 64)
	dataRate, _ := strconv.ParseFloat(m.Attribute("x-datarate"), 64)
	return declaredRates{
		plausible(frameRate, maxFrameRate), cmp.Or(plausible(dataRate, maxDataRate), float64(m.BitRate)/1000),
	}
}

// ratesIn returns the rates in the object of an onMetaData.
func ratesIn(metadata amf0.Object) (video, audio declaredRates) {
	get := func(key string, limit float64) float64 {
		rate, _ := metadata.GetFloat64(key)
		return plausible(rate, limit)
	}
	video.frames = cmp.Or(get("framerate", maxFrameRate), get("fps", maxFrameRate))
	video.data, audio.data = get("videodatarate", maxDataRate), get("audiodatarate", maxDataRate)
	return video, audio
}

// declaring returns a copy of f whose SDP has the rates, for ratesOf. f may be nil.
func (f *trackFormat) declaring(r declaredRates) *trackFormat {
	if f == nil {
		return nil
	}
	with := *f
	if r.frames > 0 {
		with.attributes += fmt.Sprintf("a=framerate:%.5g\r\n", r.frames)
	}
	if r.data > 0 {
		with.attributes += fmt.Sprintf("a=x-datarate:%.7g\r\n", r.data)
	}
	return &with
}

// plausible returns rate if it is positive and at most limit, or else 0.
func plausible(rate, limit float64) float64 {
	if rate > 0 && rate <= limit {
		return rate
	}
	return 0
}

func (v *videoOutput) metadata() amf0.ECMAArray {
	id := 7
	if v.codec != h264 {
		id = int(binary.BigEndian.Uint32([]byte(v.codec)))
	}
	return amf0.ECMAArray{
		number("videocodecid", id), number("width", v.params.Width), number("height", v.params.High),
		number("framerate", cmp.Or(v.declared.frames, plausible(spsFrameRate(v.params), maxFrameRate))),
		number("videodatarate", v.declared.data),
	}
}

func spsFrameRate(p *frames.VideoParams) float64 {
	switch {
	case p.H264 != nil:
		return p.H264.FPS()
	case p.H265 != nil:
		return p.H265.FPS()
	}
	return 0
}

func (a *audioOutput) metadata() amf0.ECMAArray {
	all := amf0.ECMAArray{number("audiocodecid", a.id), number("audiodatarate", a.declared.data)}
	if a.Voice == frames.MPEG { // its SDP has neither the sample rate nor the channels
		return all
	}
	all = append(all, number("audiosamplerate", a.Rate), number("audiosamplesize", 16))
	channels := a.Channels
	switch a.Voice {
	case frames.EAC3: // nor has this the channels
		return all
	case frames.AAC:
		channels = codec.AACChannels(&a.AAC)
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
