package bmff

import (
	"bytes"
	"time"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

var eventSchemes = map[string]media.Codec{
	media.ID3Scheme: media.ID3,
	"https://developer.apple.com/streaming/emsg-id3": media.ID3,
	media.SCTE35Scheme: media.SCTE35,
}

// maxEvents bounds the events that are read from a segment.
const maxEvents = 1024

// Events returns the ID3 tags and SCTE-35 sections in the emsg boxes (ISO/IEC 23009-1 §5.10.3.3) of a media segment,
// whose earliest PTS is start. Their data are slices of the segment.
func Events(segment []byte, start time.Duration) (all []mp4.Event) {
	for x := range boxes(segment) {
		if x.Type != "emsg" || len(all) == maxEvents {
			continue
		}
		if e := readEvent(x.Payload, start); e.Codec != "" && len(e.Data) > 0 {
			all = append(all, e)
		}
	}
	return all
}

// readEvent returns an event without a codec if the box is damaged, or has another scheme.
func readEvent(payload []byte, start time.Duration) (e mp4.Event) {
	r := readFullBox(payload)
	readScheme := func() {
		scheme, rest, _ := bytes.Cut(r.data, []byte{0})
		_, r.data, _ = bytes.Cut(rest, []byte{0}) // the value
		e.Codec = eventSchemes[string(scheme)]
	}
	if r.version == 0 {
		readScheme()
		e.PTS = start
	}
	timescale, at := r.uint32(), r.versioned()
	r.bytes(8) // the duration and the ID
	if r.version == 1 {
		readScheme()
	}
	if timescale == 0 {
		return mp4.Event{}
	}
	e.PTS, e.Data = e.PTS+rtp.Duration(at, int64(timescale)), r.data
	return e
}
