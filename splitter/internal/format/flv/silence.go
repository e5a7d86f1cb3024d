package flv

import (
	"slices"
	"strings"

	"github.com/bluenviron/gortmplib/pkg/amf0"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// maxSilenceGap is the longest pause of the video that is filled, in milliseconds.
const maxSilenceGap = 10_000

// WithSilence returns a function that passes the tags of a Packager to write, with silent AAC in place of any audio.
// The video paces it, and its times must start at 0.
func WithSilence(write func(Tag)) func(Tag) {
	a := newAudioOutput(new(media.Derive(&media.Track{}, media.AAC)))
	frame := slices.Concat(a.head, mp4.SilentStereo)
	var start uint32
	var samples int64 // since start
	next := func() uint32 { return start + uint32(a.Time(samples).Milliseconds()) }
	return func(t Tag) {
		switch t.Type {
		case Data:
			write(Tag{Data, t.Time, withAudioMetadata(t.Body, a)})
			write(Tag{Audio, t.Time, a.configBody()})
		case Video:
			if int32(t.Time-next()) > maxSilenceGap {
				start, samples = t.Time, 0
			}
			for ; int32(t.Time-next()) > 0; samples += 1024 {
				write(Tag{Audio, next(), frame})
			}
			write(t)
		}
	}
}

// withAudioMetadata replaces the audio in a result of encodeMetadata.
func withAudioMetadata(body []byte, a *audioOutput) []byte {
	old, _ := DecodeAMF(body)[1].(amf0.Object)
	video := slices.DeleteFunc(amf0.ECMAArray(old), func(e amf0.ObjectEntry) bool {
		return strings.HasPrefix(e.Key, "audio") || e.Key == "stereo" || e.Key == "encoder"
	})
	return encodeMetadata(append(video, a.metadata()...))
}
