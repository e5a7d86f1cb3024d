package playlist

import "testing"

func TestOf(t *testing.T) {
	f := func(want Kind, names ...string) {
		t.Helper()
		for _, name := range names {
			if got := Of("/folder/" + name); got != want {
				t.Errorf("Of(%q) = %d, want %d", name, got, want)
			}
		}
	}
	f(Playlist, "index.m3u8", "INDEX.M3U8", "radio.m3u", "live_part_1.m3u8")
	f(MPD, "x.mpd")
	f(Segment, "7.ts", "seg7.m4s", "a.cmfv", "chunk-stream0-00007.m4s", "radio.aac", "audio12.aac")
	f(Segment, "seg7.mp4", "cam_seg-7.m4v", "SEGMENT_7.m2ts", "fileSequence7.mp4", "7e46_video1_seg12.mp4",
		"chunk 7.webm", "chunk7.mts")
	f(Part, "filePart271.1.m4s", "s7.part2.m4s")
	f(Init, "init.mp4", "init-stream0.m4s", "7e46_video1_init.mp4", "videoInit.mp4", "live_dashinit.mp4",
		"x.init", "0.m4i")
	f(Key, "a.key", "a.lic")
	f(Caption, "a.vtt", "subs7.webvtt", "a.ttml", "a.srt")
	f(Numbered, "clip7.mp4", "index_1_12.m4v", "000012.m2ts", "Movie.2024.mp4", "lecture-part2.mp4",
		"7e46_video1_part63.mp4")
	f(Download, "movie.mp4", "party7x.mp4", "initiation.mp4", "segovia.mov", "radio.mp3", "depart.m4a",
		"Dune.Part.2.mkv", "movie7.mov", "song7.flac")
	f(Archive, "a.zip", "a.tar.gz")
	f(Page, "", "a.html")
	f(Asset, "app.js", "a.woff2", "poster.jpeg")
	f(Unknown, "movie", "a.", "a.xyz", "a.longer-than-any")
	if got := Of(""); got != Unknown {
		t.Errorf(`Of("") = %d`, got)
	}
}

// Of runs for every request, so it must not allocate.
func TestOfAllocatesNothing(t *testing.T) {
	if n := testing.AllocsPerRun(100, func() { Of("/live/cam1/Video_Seg-000123.MP4") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestMayBeContinuous(t *testing.T) {
	f := func(want bool, names ...string) {
		t.Helper()
		for _, name := range names {
			if got := MayBeContinuous(name); got != want {
				t.Errorf("MayBeContinuous(%q) = %v", name, got)
			}
		}
	}
	f(true, "/radio.mp3", "/radio.AAC", "cam.webm", "/radio7.ogg")
	f(false, "/song7.mp3", "/seg_7.aac", "/movie.mp4", "/", "", "/radio", "/radio.")
}

func TestOfType(t *testing.T) {
	f := func(media string, want Kind) {
		t.Helper()
		if got := OfType(media); got != want {
			t.Errorf("OfType(%q) = %d, want %d", media, got, want)
		}
	}
	f("application/vnd.apple.mpegurl", Playlist)
	f("application/dash+xml", MPD)
	f("video/mp2t", Segment)
	f("audio/x-scpls", Unknown)
	f("text/vtt", Caption)
	f("application/vnd.ms-playready.media.pya", Key)
	f("application/octet-stream", Unknown)
	f("text/plain", Unknown)
	f("", Unknown)
}

func FuzzOf(f *testing.F) {
	f.Add("/a/seg7.mp4")
	f.Add("/a/.ts")
	f.Fuzz(func(t *testing.T, path string) {
		if k := Of(path); k > Asset || k.IsManifest() && k.IsStreamResource() {
			t.Errorf("Of(%q) = %d", path, k)
		}
		if MayBeContinuous(path) && Of(path) == Page {
			t.Errorf("%q is both continuous and a page", path)
		}
	})
}

func TestMayBeManifestAndIsSegmentName(t *testing.T) {
	f := func(path string, mayList, piece bool) {
		t.Helper()
		if a, b := MayBeManifest(path), IsSegmentName(path); a != mayList || b != piece {
			t.Errorf("%s: MayBeManifest = %v, IsSegmentName = %v, want %v, %v", path, a, b, mayList, piece)
		}
	}
	f("/live/7/playlist", true, false)
	f("/live/ll.php", true, false)
	f("/live/", true, false)
	f("/a.m3u8", true, false)
	f("/live/seg7.ts", false, true)
	f("/live/7.m4s", false, true)
	f("/live/init.mp4", false, true)
	f("/live/part7.mp4", false, true)
	f("/live/tv.ts", false, false)
	f("/live/1234.ts", false, false)
	f("/radio.aac", false, false)
	f("/movie.mp4", false, false)
	f("/radio", true, false)
}

func TestSniff(t *testing.T) {
	f := func(head string, want Kind, wantSure bool) {
		t.Helper()
		if k, sure := Sniff([]byte(head)); k != want || sure != wantSure {
			t.Errorf("Sniff(%q) = %v, %v, want %v, %v", head, k, sure, want, wantSure)
		}
	}
	f("#EXTM3U\n#EXT-X-VERSION:3\n", Playlist, true)
	f("\xef\xbb\xbf#EXTM3U\r\n", Playlist, true)
	f("hello", Unknown, true)
	f("<!DOCTYPE html><html>", Unknown, true)
	f("<html><head>", Unknown, true)
	f("", Unknown, false)
	f("<?xml version=\"1.0\"?>\n", Unknown, false)
	f("<?xml version=\"1.0\"?>\n<!-- x -->\n<MPD type=\"dynamic\">", MPD, true)
}
