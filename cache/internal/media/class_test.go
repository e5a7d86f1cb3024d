package media

import (
	"net/http"
	"testing"
)

func TestClassOfPath(t *testing.T) {
	f := func(path string, want FileClass) {
		t.Helper()
		if got := ClassOfPath(path); got != want {
			t.Errorf("ClassOfPath(%q) = %v, want %v", path, got, want)
		}
	}
	f("/live/index.m3u8", LivePlaylist)
	f("/live/INDEX.M3U8", LivePlaylist)
	f("/radio.m3u", LivePlaylist)
	f("/a/manifest.mpd", LiveMPD)
	f("/a/seg 1.ts", Segment)
	f("/a/1.m4s", Segment)
	f("/a/1.cmfv", Segment)
	f("/a/subtitles.vtt", Segment)
	f("/a/song.mp3", Segment)
	f("/a/enc.key", EncryptionKey)
	f("/a/drm.lic", EncryptionKey)
	f("/a/keys.pgp", Other)
	f("/a.ts/b", Other)
	f("/", Other)
	f("", Other)
}

func TestClassify(t *testing.T) {
	f := func(path, contentType string, want FileClass) {
		t.Helper()
		h := http.Header{}
		if contentType != "" {
			h.Set("Content-Type", contentType)
		}
		if got := Classify(path, h); got != want {
			t.Errorf("classify(%q, %q) = %v, want %v", path, contentType, got, want)
		}
	}
	f("/stream", "application/vnd.apple.mpegurl", LivePlaylist)
	f("/stream", "Application/VND.Apple.MPEGURL; charset=utf-8", LivePlaylist)
	f("/stream", "application/x-mpegURL", LivePlaylist)
	f("/stream", "audio/mpegurl", LivePlaylist)
	f("/stream", "application/dash+xml;profiles=urn:mpeg:dash:profile:isoff-live:2011", LiveMPD)
	f("/stream", "video/mp2t", Segment)
	f("/stream", "audio/aac", Segment)
	f("/stream", "text/vtt; charset=utf-8", Segment)
	f("/stream", "application/mp4", Segment)
	f("/stream", "application/octet-stream", Other)

	// generic or wrong types: the extension decides
	f("/a.m4s", "application/octet-stream", Segment)
	f("/a.m4s", "binary/octet-stream", Segment)
	f("/a.m3u8", "text/plain", LivePlaylist)
	f("/a.mpd", "text/xml", LiveMPD)
	f("/a.ts", "text/vnd.trolltech.linguist", Segment)
	f("/a.ts", "", Segment)
	f("/a.ts", "nonsense;;", Segment)

	// specific types override the extension
	f("/a.ts", "text/html; charset=utf-8", Other)
	f("/a.m3u8", "application/json", Other)
	f("/a.m3u8", "image/png", Other)

	f("/a.key", "application/octet-stream", EncryptionKey)
	f("/a.key", "video/mp4", EncryptionKey)
	f("/a", "application/vnd.ms-playready.license+xml", EncryptionKey)
	f("/a", "application/pgp-keys", Other)
}

func TestParseBlockingReload(t *testing.T) {
	f := func(query string, msn int64, part int, skip string, ok bool) {
		t.Helper()
		gotMSN, gotPart, gotSkip, gotOK := ParseBlockingReload(query)
		if gotMSN != msn || gotPart != part || gotSkip != skip || gotOK != ok {
			t.Errorf("ParseBlockingReload(%q) = %d, %d, %q, %v, want %d, %d, %q, %v",
				query, gotMSN, gotPart, gotSkip, gotOK, msn, part, skip, ok)
		}
	}
	f("", 0, -1, "", false)
	f("token=1", 0, -1, "", false)
	f("_HLS_msn=12", 12, -1, "", true)
	f("_HLS_msn=0&_HLS_part=0", 0, 0, "", true)
	f("_HLS_msn=12&_HLS_part=3&_HLS_skip=YES&token=1", 12, 3, "YES", true)
	f("_HLS_skip=v2", 0, -1, "v2", false)
	f("_HLS_part=3", 0, -1, "", false) // invalid; the origin rejects it
	f("_HLS_msn=", 0, -1, "", false)
	f("_HLS_msn=-1", 0, -1, "", false)
	f("_HLS_msn=12&_HLS_part=x", 0, -1, "", false)
	f("_HLS_msn=99999999999999999999", 0, -1, "", false)
	f("_HLS_msn=1%zz", 0, -1, "", false)
}

func FuzzParseBlockingReload(f *testing.F) {
	f.Add("_HLS_msn=12&_HLS_part=3&_HLS_skip=YES")
	f.Add("_HLS_msn=%31")
	f.Fuzz(func(t *testing.T, query string) {
		msn, part, _, ok := ParseBlockingReload(query)
		if ok && (msn < 0 || part < -1) || !ok && (msn != 0 || part != -1) {
			t.Errorf("ParseBlockingReload(%q) = %d, %d, %v", query, msn, part, ok)
		}
	})
}
