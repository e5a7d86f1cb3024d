//go:build unix

package vod

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// A testFolder is a library that serves a temporary directory.
type testFolder struct {
	*Library
	t    *testing.T
	dir  string
	clip []byte // MPEG-TS
}

// newTestFolder creates small files with the given names, and a library with the mounts. DIR stands for the directory.
func newTestFolder(t *testing.T, mounts string, names ...string) *testFolder {
	t.Helper()
	d := &testFolder{t: t, dir: filepath.Join(t.TempDir(), "my videos")}
	var err error
	d.clip, err = fs.ReadFile(origintest.Files(), "clip.ts")
	proxytest.Must(t, err)
	proxytest.Must(t, os.Mkdir(d.dir, 0o700))
	for _, name := range names {
		d.write(name, []byte("content"))
	}
	o := Options{LocalPaths: true}
	proxytest.Must(t, (*mountsFlag)(&o.Mounts).Set(strings.ReplaceAll(mounts, "DIR", d.dir)))
	others := &proxytest.Upstream{RoundTripFunc: func(req *http.Request) (*http.Response, error) {
		return errorResponse(http.StatusNotFound, "another origin").toHTTP(req), nil
	}}
	d.Library, err = New(o, others, proxytest.Logger(t))
	proxytest.Must(t, err)
	return d
}

func (d *testFolder) write(name string, b []byte) {
	d.t.Helper()
	proxytest.Must(d.t, os.MkdirAll(filepath.Dir(filepath.Join(d.dir, name)), 0o700))
	proxytest.Must(d.t, os.WriteFile(filepath.Join(d.dir, name), b, 0o600))
}

// get requests a decoded path with the given header pairs, checks the status, and returns the body.
func (d *testFolder) get(path string, want int, header ...string) string {
	d.t.Helper()
	w, req := httptest.NewRecorder(), httptest.NewRequest("GET", (&url.URL{Path: path}).String(), nil)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	if (passthroughMode{d.Library}).ServeHTTP(w, req); w.Code != want {
		d.t.Errorf("%s: %d %.100q, want %d", path, w.Code, w.Body, want)
	}
	return w.Body.String()
}

// lastSegment returns the path of the last segment of an asset.
func (d *testFolder) lastSegment(asset string) string {
	d.t.Helper()
	lines := strings.Fields(d.get(asset+"/film_0.m3u8", 200))
	return asset + "/" + lines[len(lines)-2]
}

func (d *testFolder) listed(path string, page int) (names []string) {
	d.t.Helper()
	for _, e := range d.List(d.t.Context(), path, page, func(p string) bool { return p != "/vod/denied" }).Entries {
		names = append(names, strings.TrimPrefix(e.Path, path))
	}
	return names
}

func TestFolderPlays(t *testing.T) {
	t.Parallel()
	d := newTestFolder(t, "/vod/*=DIR/*.ts /all=file://DIR /hls/*=DIR/*/clip.m3u8")
	const name = "Séries 1/Über #1 100%? {a*}"
	d.write(name+".ts", d.clip)
	proxytest.Must(t, os.CopyFS(filepath.Join(d.dir, "packaged"), origintest.Files()))
	for _, asset := range []string{"/vod/" + name, "/all/" + name + ".ts", "/hls/packaged"} {
		d.get(asset+"/", 200)
		d.get(asset+"/index.m3u8", 200)
		d.get(asset+"/manifest.mpd", 200)
		d.get(d.lastSegment(asset), 200)
		if p, err := d.OpenPresentation(t.Context(), asset); p == nil || !d.IsLocal(asset+"/index.m3u8") {
			t.Errorf("%s is not a local asset for RTSP: %v", asset, err)
		}
	}
	for _, file := range []string{"/vod/" + name + ".ts", "/all/" + name + ".ts", "/vod/" + name + "/film_0.m4s"} {
		if d.get(file, 200) != string(d.clip) || d.get(file, 206, "Range", "bytes=5-9") != string(d.clip[5:10]) {
			t.Errorf("%s differs from the file", file)
		}
		d.get(file, 416, "Range", "bytes=99999999-")
	}
}

func TestFolderIsConfined(t *testing.T) {
	t.Parallel()
	d := newTestFolder(t, "/vod=DIR", "ok.ts", "../outside.ts", ".hidden.ts", ".private/a.ts", "notes.txt", "dir.ts/a",
		"#recycle/a.ts", "dir.ts/@eaDir/a.ts")
	for link, target := range map[string]string{
		"up.ts": "../outside.ts", "absolute.ts": d.dir + "/../outside.ts", "parent": "..", "hidden.ts": ".hidden.ts",
		"public": ".private", "notes.ts": "notes.txt", "loop.ts": "loop.ts", "device.ts": os.DevNull,
		"inside.ts": "ok.ts", "inside2.ts": d.dir + "/ok.ts",
	} {
		proxytest.Must(t, os.Symlink(target, filepath.Join(d.dir, link)))
	}
	proxytest.Must(t, syscall.Mkfifo(filepath.Join(d.dir, "fifo.ts"), 0o600))
	for _, name := range []string{
		"../outside.ts", "up.ts", "absolute.ts", "parent/outside.ts", ".hidden.ts", "hidden.ts", ".private/a.ts",
		"#recycle/a.ts", "dir.ts/@eaDir/a.ts",
		"public/a.ts", "notes.txt", "notes.ts", "loop.ts", "device.ts", "fifo.ts", "dir.ts",
	} {
		for _, suffix := range []string{"", "/film_0.m4s", "/index.m3u8"} {
			d.get("/vod/"+name+suffix, 404)
		}
	}
	d.get("/vod/inside.ts", 200)
	if got, want := fmt.Sprint(d.listed("/vod/", 1)), "[dir.ts inside.ts inside2.ts ok.ts]"; got != want {
		t.Errorf("listed %q, want %q", got, want)
	}
	if d.IsFolder("/vod/parent/") || d.IsFolder("/vod/.private/") || d.IsFolder("/vod/public/") {
		t.Error("a hidden or outside directory has a listing")
	}
	d.write("../outside.ts", d.clip)
	for _, uri := range []string{"../outside.ts", "%2e%2e/outside.ts", "file://" + d.dir + "/../outside.ts", "up.ts"} {
		d.write("list.m3u8", []byte("#EXTM3U\n#EXT-X-TARGETDURATION:9\n#EXTINF:9,\n"+uri+"\n#EXT-X-ENDLIST\n"))
		if body := d.get("/vod/list.m3u8/index.m3u8", 502); !strings.Contains(body, "not found in the folder") {
			t.Errorf("a playlist that references %s: %s", uri, body)
		}
	}
}

func TestFolderChanges(t *testing.T) {
	t.Parallel()
	d := newTestFolder(t, "/vod/*=DIR/*.ts")
	d.get("/vod/a/index.m3u8", 404)
	d.write("a.ts", nil)
	d.get("/vod/a/index.m3u8", 502)

	d.write("a.ts", d.clip[:len(d.clip)/2])
	half := d.lastSegment("/vod/a")
	want := d.get(half, 200)
	d.write("a.ts", d.clip)
	d.get(half, 200)
	whole := d.lastSegment("/vod/a")
	if whole == half || d.get(half, 200) != want || d.get(whole, 200) == want {
		t.Errorf("after the file has grown, %s must stay and %s be longer", half, whole)
	}

	d.write("a.ts", slices.Concat([]byte("\x47\x1f\xff\x10"), make([]byte, 184), d.clip))
	d.get(whole, 404)
	d.get(half, 404)
	replaced := d.lastSegment("/vod/a")
	d.get(replaced, 200)

	proxytest.Must(t, os.RemoveAll(d.dir))
	d.get(replaced, 404)
	d.get("/vod/a/index.m3u8", 404)
	d.write("a.ts", d.clip)
	d.get(d.lastSegment("/vod/a"), 200)
}

func TestListing(t *testing.T) {
	t.Parallel()
	f := func(mount, path, want string) {
		t.Helper()
		d := newTestFolder(t, mount, "part 10.mp4", "Part 2.mp4", "part 01.mp4", "denied.mp4", "b.ts", "c.mkv", "d.txt",
			`back\slash.mp4`, "z/é.mp4", "z/main.m3u8", "Part 2/x.mp4")
		if got := strings.Join(d.listed(path, 1), "|"); got != want {
			t.Errorf("%s: %s lists %s, want %s", mount, path, got, want)
		}
	}
	f("/vod/*=DIR/*.mp4", "/vod/", "z|part 01|Part 2|part 10")
	f("/vod/*=DIR/*.mp4", "/vod/z/", "é")
	f("/vod/*=DIR", "/vod/", "Part 2|z|b.ts|c.mkv|denied.mp4|part 01.mp4|Part 2.mp4|part 10.mp4")
	f("/vod/*=DIR/*/main.m3u8", "/vod/", "Part 2|z")
	f("/*=DIR/part *.mp4", "/", "01|10")
	f("/vod/*=DIR/{z,y}/*.mp4", "/vod/", "é")
}

func TestListingIsBounded(t *testing.T) {
	t.Parallel()
	d := newTestFolder(t, "/vod/*=DIR/*.mp4", "0.mp4")
	for i := range listPageSize {
		proxytest.Must(t, os.Link(d.dir+"/0.mp4", fmt.Sprint(d.dir, "/", i+1, ".mp4")))
	}
	if n, rest := len(d.listed("/vod/", 1)), d.listed("/vod/", 2); n != listPageSize || fmt.Sprint(rest) != "[1000]" ||
		d.listed("/vod/", 1<<31-1) != nil {
		t.Errorf("the first page has %d entries, and the second %q", n, rest)
	}
	dir, _, err := d.mounts[0].folder.open(".")
	proxytest.Must(t, err)
	defer dir.Close()
	if all, isTruncated := d.mounts[0].readDirectory(dir, ".", 300); len(all) != 300 || !isTruncated {
		t.Errorf("read %d entries, want 300; truncated: %t", len(all), isTruncated)
	}
}

func TestFolderOptions(t *testing.T) {
	t.Chdir(newTestFolder(t, "", "media/a.mp4").dir)
	dir, _ := os.Getwd()
	// want is the URL of /v/a, after the folder, or part of the error.
	f := func(localPaths bool, mount, want string) {
		t.Helper()
		o := Options{Mounts: []string{strings.ReplaceAll(mount, "DIR", dir)}, LocalPaths: localPaths}
		all, err := o.parseMounts()
		got := fmt.Sprint(err, o.CheckFolders())
		if err == nil && o.CheckFolders() == nil {
			got = fmt.Sprintf("<%s>%s", all[0].folder, all[0].resolve("/v/a"))
		}
		if !strings.Contains(got, strings.ReplaceAll(want, "DIR", dir)) {
			t.Errorf("%s: %s, want %s", mount, got, want)
		}
	}
	f(false, "/v=media", "<DIR/media>[file:///a]")
	f(false, "/v=.", "<DIR>[file:///a]")
	f(false, "/v=./media/*.mp4#mode=near", "<DIR/media>[file:///a.mp4]")
	f(false, "/v/a=file://DIR/media/a.mp4", "<DIR/media>[file:///a.mp4]")
	f(true, "/v/*=DIR/media/*-{1,2}.mp4", "<DIR/media>[file:///a-1.mp4 file:///a-2.mp4]")
	f(false, "/v/*=DIR/media/*.mp4", "<>[DIR/media/a.mp4]")
	f(false, "/v=./missing", "the folder DIR/missing does not exist")
	f(false, "/v/*=file://DIR/missing/*.mp4", "the folder DIR/missing does not exist")
	f(true, "/v/*=DIR/missing/*.mp4", "the folder DIR/missing does not exist")
	f(true, "/v=DIR/missing", "the folder DIR/missing does not exist")
	f(false, "/v/a=./media/b.mp4", "has no readable media file b.mp4")
	f(true, "/v/*=/*", "the root directory is served only as file:///")
}
