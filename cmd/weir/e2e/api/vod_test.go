//go:build e2e

package api

import (
	"net/http"
	"os"
	"slices"
	"testing"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/server/origintest"
)

// clipFolder returns a folder with clip.ts.
func clipFolder(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	proxytest.Must(t, os.CopyFS(dir, origintest.Files()))
	return dir
}

// The client fails the test if any response contains "s3cret".
func TestVODIsListedWithItsViewers(t *testing.T) {
	t.Parallel()
	dir := clipFolder(t)
	c := newClient(t, "-vod", "/films=file://"+dir, "-vod", "/far/x-*=http://me:s3cret@127.0.0.1:1/s3cret/*.mp4")
	edge := "http://" + c.node.Front.HTTPAddr().String()
	c.at(edge).send("GET", "/films/clip.ts/index.m3u8", "", "Authorization", "")
	proxytest.Must(t, os.WriteFile(dir+"/clip.de.srt", []byte("<html>"), 0o600))
	tracks := result[api.VODAsset](c, "getVODAsset", "films/clip.ts", "").Tracks
	damaged := api.VODTrack{
		Type: "text", Format: "SRT file", Language: "de",
		Omitted: "clip.de.srt is left out: it has no SRT, WebVTT or ASS cues",
	}
	if tracks[0].Format != "H.264 video" || tracks[len(tracks)-1] != damaged {
		t.Errorf("%+v", tracks)
	}
	c.do(http.StatusNotFound, "getVODAsset", "films/missing.ts", "")
	want := []api.VODMount{
		{Path: "/far", Location: "127.0.0.1:1"}, {Path: "/films", Location: dir, Viewers: 1, URL: edge + "/films/"},
	}
	if got := result[api.ListPage[api.VODMount]](c, "listVOD", "", "").Items; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
