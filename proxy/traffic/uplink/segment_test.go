package uplink

import (
	"net/http/httptest"
	"testing"
	"time"
)

func TestSegmentsOfALiveManifest(t *testing.T) {
	const live = "#EXTM3U\n#EXT-X-TARGETDURATION:4\n#EXTINF:3,\n"
	s := New()
	s.NoteManifest("/h/a.m3u8", []byte(live+"a-7.ts\n"))
	s.NoteManifest("/h/b.m3u8", []byte(live+"2027/01/02/03/04/05-03000.ts\n"))
	s.NoteManifest("/h/c.m3u8", []byte(live+"c-7.ts\n#EXT-X-ENDLIST\n"))
	for name, title := range map[string]string{
		"/h/a-7.ts": "/h/a", "/h/2027/01/02/03/04/05-03000.ts": "/h/b",
		"/h/c-7.ts": "", "/h/movie2.ts": "", "/h/a.m3u8": "",
	} {
		got := s.segmentOf(httptest.NewRequest("GET", name, nil), nil)
		if got.Title != title || title != "" && got.Duration != 3*time.Second {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}
