package host

import "testing"

func TestFilePath(t *testing.T) {
	f := func(isWindows bool, target, want string, wantFile bool) {
		t.Helper()
		if got, isFile := filePath(target, isWindows); got != want || isFile != wantFile {
			t.Errorf("%s: got %q, %t; want %q, %t", target, got, isFile, want, wantFile)
		}
	}
	for _, isWindows := range []bool{false, true} {
		f(isWindows, "/srv/100%25.m3u", "/srv/100%25.m3u", true)
		f(isWindows, "file:///srv/a%20b", "/srv/a b", true)
		f(isWindows, "file:/srv/a", "/srv/a", true)
		f(isWindows, "file://localhost/srv/a", "/srv/a", true)
		f(isWindows, "../a", "../a", true)
		f(isWindows, "tv.m3u", "tv.m3u", false)
		f(isWindows, "http://host/a", "http://host/a", false)
		f(isWindows, "", "", false)
	}
	f(true, `C:\videos\*.mp4`, "C:/videos/*.mp4", true)
	f(true, "file:///C:/My%20Videos", "C:/My Videos", true)
	f(true, `\\nas\videos`, "//nas/videos", true)
	f(true, `.\videos`, "./videos", true)
	f(false, `C:\videos`, `C:\videos`, false)
}

func TestBudgetsShrinkWithMemory(t *testing.T) {
	for memory, want := range map[int64]int64{0: 64 << 20, 192 << 20: 6 << 20, 2 << 30: 64 << 20, 1 << 40: 64 << 20} {
		if got := scale(64<<20, memory); got != want {
			t.Errorf("with %d bytes: got %d, want %d", memory, got, want)
		}
	}
}
