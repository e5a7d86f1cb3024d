package mp4

import (
	"encoding/json"
	"testing"

	"weir/proxy/format/rtp"
	"weir/splitter/internal/media"
)

// FuzzVideoParams checks that any parameter sets that parse also yield a track configuration.
func FuzzVideoParams(f *testing.F) {
	f.Add([]byte{0x64, 0, 0x1f, 0xac})
	f.Fuzz(func(t *testing.T, set []byte) {
		for codec, sets := range map[rtp.Codec][][]byte{
			rtp.H264: {append([]byte{0x67}, set...), {0x68, 1}},
			rtp.H265: {{0x40, 1}, append([]byte{0x42, 1}, set...), {0x44, 1}},
		} {
			if l, err := media.ParseVideoParams(codec, sets); err == nil {
				videoConfig(l, 90000)
			}
		}
	})
}

// Other versions read and write this JSON.
func TestInitSegmentKeepsItsJSON(t *testing.T) {
	const text = `{"Type":"","Codecs":"","Bytes":null,"Width":0,"Height":0,"Layer":0,"Tracks":[` +
		`{"Codec":"hvc1.1","Handler":"vide","Timescale":90000,"SampleRate":0,"Channels":0,"Width":4,"Height":3,` +
		`"Entry":"AQ==","Matrix":"Ag=="},` +
		`{"Codec":"mp4a.6B","Handler":"soun","Timescale":90000,"SampleRate":44100,"Channels":2,"Width":0,"Height":0,` +
		`"Entry":"Aw==","Matrix":null}]}`
	var s InitSegment
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		t.Fatal(err)
	}
	audio := media.Track{Kind: media.Audio, Codec: media.MPEGAudio, ClockRate: 90000, Channels: 2}
	if c := s.Configs(); c[0].Track != media.VideoTrack(media.H265) || c[1].Track != audio || !s.HasVideo() {
		t.Errorf("the tracks are %+v and %+v", c[0], c[1])
	}
	if got, err := json.Marshal(&s); string(got) != text {
		t.Errorf("got %s, %v", got, err)
	}
}
