package mp4

import (
	"encoding/json"
	"errors"
)

// jsonInit is the JSON form of an InitSegment. Processes of different versions exchange it, so fields may only be
// added.
type jsonInit struct {
	Type, Codecs         string
	Bytes                []byte
	Width, Height, Layer int
	Tracks               []jsonTrack
}

// jsonTrack is the JSON form of a trackConfig.
type jsonTrack struct {
	Codec, Handler                                 string
	Timescale, SampleRate, Channels, Width, Height int
	Entry, Matrix                                  []byte
}

// MarshalJSON implements json.Marshaler.
func (s *InitSegment) MarshalJSON() ([]byte, error) {
	j := jsonInit{s.Type, s.Codecs, s.Bytes, s.Width, s.Height, s.Layer, nil}
	for _, c := range s.configs {
		j.Tracks = append(j.Tracks, jsonTrack{
			c.codec, c.handler, c.timescale, c.sampleRate, c.channels, c.width, c.height, c.entry, c.matrix,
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
	s.Type, s.Codecs, s.Bytes, s.Width, s.Height, s.Layer = j.Type, j.Codecs, j.Bytes, j.Width, j.Height, j.Layer
	for _, t := range j.Tracks {
		if t.Timescale <= 0 {
			return errBadInit
		}
		s.configs = append(s.configs, &trackConfig{
			t.Codec, t.Handler, t.Timescale, t.SampleRate, t.Channels, t.Width, t.Height, t.Entry, t.Matrix,
		})
	}
	if len(s.configs) == 0 {
		return errBadInit
	}
	return nil
}
