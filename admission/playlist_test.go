package admission

import (
	"strings"
	"testing"

	"weir/proxy/playlist"
)

// Whatever a playlist says, it stays with its own folder and within its bounds.
func FuzzAddPlaylist(f *testing.F) {
	f.Add("/show/master.m3u8", []byte(showMaster))
	f.Add("/dash/x.mpd", []byte(showMPD))
	f.Add("/a/x.m3u8", []byte("\ufeff#EXTM3U\r\n#EXT-X-MEDIA:URI=\"../b/x\r\n#EXT-X-STREAM-INF:BANDWIDTH=-1\r\n%2e%2e/c\r\n"))
	f.Add("/", []byte("#EXTM3U\n/a/b/c\n//h/x\na/b?c/d\n"))
	f.Add("/x.mpd", []byte("<Period/><BaseURL>/a/$</BaseURL><Representation bandwidth='9223372036854775807'><SegmentTemplate media='$RepresentationID$/x'/>"))
	f.Fuzz(func(t *testing.T, path string, text []byte) {
		if !strings.HasPrefix(path, "/") {
			return
		}
		s := newStreamIndex()
		s.addPlaylist(path, text)
		home := folderOf(path)
		for _, folder := range s.folders.Keys() {
			if folder != home && !strings.HasPrefix(folder, strings.TrimSuffix(home, "/")+"/") {
				t.Errorf("%q speaks for %q", path, folder)
			}
			if got, _ := s.streamOf(folder + "/1.ts"); folder != "/" && got != home {
				t.Errorf("what is in %q is of %q, want %q", folder, got, home)
			}
			if r := s.rate(home, folder+"/1.ts"); r < 0 || r > playlist.MaxRate {
				t.Errorf("rate %d", r)
			}
		}
		if n, v := s.size(); n > maxPlaylistEntries+1 || v > maxPlaylistEntries {
			t.Errorf("%d folders, %d variants", n, v)
		}
	})
}
