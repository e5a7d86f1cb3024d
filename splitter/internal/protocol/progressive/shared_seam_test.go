package progressive

import (
	"bytes"
	"net/http/httptest"
	"slices"
	"testing"

	"weir/splitter/internal/format/flv"
)

const flvFileHeader = "FLV\x01\x05\x00\x00\x00\x09\x00\x00\x00\x00"

func flvTag(typ flv.TagType, body string) []byte {
	return flv.Tag{Type: typ, Body: []byte(body)}.Append(nil)
}

func TestFLVSeamCut(t *testing.T) {
	for name, c := range map[string]struct {
		tag          []byte
		isAnchor, ok bool
	}{
		"keyframe":         {flvTag(flv.Video, "\x17\x01\x00\x00\x00frame"), true, true},
		"inter frame":      {flvTag(flv.Video, "\x27\x01\x00\x00\x00frame"), false, true},
		"sequence header":  {flvTag(flv.Video, "\x17\x00\x00\x00\x00avcC"), false, true},
		"enhanced H.265":   {flvTag(flv.Video, "\x93hvc1frame"), true, true},
		"AAC":              {flvTag(flv.Audio, "\xaf\x01frame"), true, true},
		"metadata":         {flvTag(flv.Data, "\x02\x00\x0aonMetaData"), false, true},
		"incomplete":       {flvTag(flv.Audio, "\xaf\x01frame")[:20], false, true},
		"unofficial H.265": {tag: flvTag(flv.Video, "\x2c\x01\x00\x00\x00frame")},
		"Speex":            {tag: flvTag(flv.Audio, "\xb2frame")},
		"second track":     {tag: flvTag(flv.Audio, "\x95\x01mp4a\x01frame")},
		"cue point":        {tag: flvTag(flv.Data, "\x02\x00\x0aonCuePoint")},
		"too large":        {tag: flvTag(flv.Video, string(make([]byte, maxUnitSize)))[:maxUnitSize+1]},
	} {
		s := newSeam('F')
		s.cut([]byte(flvFileHeader))
		if _, isAnchor, ok := s.cut(c.tag); ok != c.ok || ok && isAnchor != c.isAnchor {
			t.Errorf("%s: anchor %v, carried %v", name, isAnchor, ok)
		}
	}
}

func TestTSIsJoinableOnceItRepeatsItsTables(t *testing.T) {
	packet := func(start string) []byte { return append([]byte(start), make([]byte, 188-len(start))...) }
	s, pat := newSeam('G'), packet("G\x40\x00\x10")
	s.cut(pat)
	for range 100 {
		s.cut(packet("G\x41\x00\x10\x00\x00\x01"))
	}
	before := s.isJoinable()
	s.cut(pat)
	if before || !s.isJoinable() {
		t.Errorf("joinable after one PAT: %v, and after two: %v", before, s.isJoinable())
	}
}

// Until the viewer moves, a tap passes on every byte, however the body is divided.
func FuzzResponseTap(f *testing.F) {
	f.Add(slices.Concat([]byte(flvFileHeader), flvTag(flv.Audio, "\xaf\x01a"), flvTag(flv.Data, "cue"), []byte("x")), 5)
	f.Add(append(bytes.Repeat([]byte("G"), 300), make([]byte, 400)...), 100)
	f.Fuzz(func(t *testing.T, body []byte, size int) {
		w := httptest.NewRecorder()
		tap := &responseTap{ResponseWriter: w, isWatching: true, stopPreparing: func() {}}
		for piece := range slices.Chunk(body, max(1, size%1000)) {
			tap.Write(piece)
		}
		if got := append(w.Body.Bytes(), tap.pending...); !bytes.Equal(got, body) {
			t.Errorf("got %q", got)
		}
	})
}
