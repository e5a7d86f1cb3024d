package mp4

import (
	"encoding/json"
	"errors"
	"slices"

	"weir/splitter/internal/media"
)

// jsonInit is the JSON form of an InitSegment. Processes of different versions exchange it, so fields may only be
// added.
type jsonInit struct {
	Type, Codecs         string
	Bytes                []byte
	Width, Height, Layer int
	Tracks               []jsonTrack
}

// jsonTrack is the JSON form of a TrackConfig.
type jsonTrack struct {
	Codec, Handler                                 string
	Timescale, SampleRate, Channels, Width, Height int
	Entry, Matrix                                  []byte
}

func (t jsonTrack) config() *TrackConfig {
	c := newConfig(media.HandlerKinds[t.Handler], t.Codec, t.Timescale, t.Channels)
	c.SampleRate, c.Width, c.Height, c.Entry, c.Matrix = t.SampleRate, t.Width, t.Height, t.Entry, t.Matrix
	return c
}

// MarshalJSON implements json.Marshaler.
func (s *InitSegment) MarshalJSON() ([]byte, error) {
	j := jsonInit{s.Type, s.Codecs, s.Bytes, s.Width, s.Height, s.Layer, nil}
	for _, c := range s.configs {
		j.Tracks = append(j.Tracks, jsonTrack{
			c.CodecString, handlers[c.Kind], c.ClockRate, c.SampleRate, c.Channels, c.Width, c.Height, c.Entry, c.Matrix,
		})
	}
	return json.Marshal(j)
}

var errBadInit = errors.New("the init segment has no track, or one without a timescale")

// UnmarshalJSON implements json.Unmarshaler. s must be new.
func (s *InitSegment) UnmarshalJSON(b []byte) error {
	var j jsonInit
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	lacksTimescale := func(t jsonTrack) bool { return t.Timescale <= 0 }
	if len(j.Tracks) == 0 || slices.ContainsFunc(j.Tracks, lacksTimescale) {
		return errBadInit
	}
	s.Type, s.Codecs, s.Bytes, s.Width, s.Height, s.Layer = j.Type, j.Codecs, j.Bytes, j.Width, j.Height, j.Layer
	for _, t := range j.Tracks {
		s.configs = append(s.configs, t.config())
	}
	return nil
}
