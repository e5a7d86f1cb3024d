package mp4

import (
	"bytes"
	"reflect"
	"testing"
)

func TestReleasedTrackTypes(t *testing.T) {
	video := StoredTrack{Codec: "avc1.64001F", Rate: 90000, Width: 4, Height: 3, Entry: []byte("video entry")}
	audio := StoredTrack{Codec: "Opus", Rate: 48000, Channels: 2, Entry: []byte("audio entry")}
	s := NewInitSegment([]StoredTrack{video, audio})
	want := []Track{
		{"avc1.64001F", 90000, 90000, 4, 3, 0, NewInitSegment([]StoredTrack{video}).Bytes},
		{"Opus", 48000, 48000, 0, 0, 2, NewInitSegment([]StoredTrack{audio}).Bytes},
	}
	if got := s.Tracks(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if !bytes.Contains(want[0].Head, []byte("vide\x00")) || !bytes.Contains(want[1].Head, []byte("soun\x00")) {
		t.Error("the handlers do not follow from the widths")
	}
}
