//go:build e2e

package api

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestAlertsAreGroupedByCause(t *testing.T) {
	t.Parallel()
	nvr := edgetest.Origin(t, origintest.Options{User: "cam", Password: "right"})
	locked, dead := strings.Replace(nvr.URL(), "//", "//cam:s3cret@", 1), "rtsp://"+proxytest.ClosedAddr(t)
	flags := []string{"-source", "/alone=rtsp://" + proxytest.ClosedAddr(t) + "/1"}
	for i := range 16 {
		flags = append(flags, "-source", fmt.Sprintf("/dead/%d=%s/%[1]d", i, dead),
			"-source", fmt.Sprintf("/locked/%d=%s/live/clock?%[1]d", i, locked))
	}
	c := newClient(t, flags...)
	proxytest.WaitFor(t, "all have failed", func() bool {
		return result[api.NodeSummary](c, "getNode", "", "").Streams["failed"] == 33
	})
	var got []string
	for _, a := range result[api.ListPage[api.Alert]](c, "listAlerts", "", "").Items {
		got = append(got, fmt.Sprint(a.Path, " ", a.Server, " ", a.Streams, " ", len(a.Paths)))
	}
	want := fmt.Sprintf("/alone  0 0, /dead/0 %s 16 16, /locked/0 %s 16 16", dead, nvr.URL())
	if strings.Join(got, ", ") != want {
		t.Errorf("alerts %q, want %s", got, want)
	}
	c.wantBody("listStreams", "?limit=1&q="+dead, `"total":16`)
}

func TestPushesToOneDeadServerShareAnAlert(t *testing.T) {
	t.Parallel()
	dead := "rtmp://" + proxytest.ClosedAddr(t)
	c := newClient(t, "-source", "/cam="+edgetest.Origin(t, origintest.Options{}).URL()+"/live/clock",
		"-push", "/cam="+dead+"/a/s3cret", "-push", "/cam="+dead+"/b/s3cret", "-push", "/cam="+dead+"/c/s3cret")
	proxytest.WaitFor(t, "one alert for three pushes", func() bool {
		all := result[api.ListPage[api.Alert]](c, "listAlerts", "", "").Items
		return len(all) == 1 && all[0].Streams == 3 && all[0].Message == "cannot push to "+dead
	})
}

func TestLostEncoderIsOneProblem(t *testing.T) {
	t.Parallel()
	c := newClient(t, "-publish", "/live/", "-splitter.timeout", "1s", "-splitter.reconnect-timeout", "1h")
	url := "rtsp://" + c.node.Front.RTSPAddr().String() + "/live/a"
	encoder := edgetest.Publish(t, url, 'a')
	edgetest.WaitForMark(t, 'a', edgetest.Watch(t, url, "tcp"))
	encoder.Conn.Close()
	proxytest.WaitFor(t, "one alert, for the stream", func() bool {
		all := result[api.ListPage[api.Alert]](c, "listAlerts", "", "").Items
		return len(all) == 1 && all[0].Path == "/live/a"
	})
}

func TestChannelThatSkipsAssetsHasAnAlert(t *testing.T) {
	t.Parallel()
	list := proxytest.File(t, "list.yaml", []byte("- /vod/a\n- /vod/b\n"))
	c := newClient(t, "-vod", "/vod="+t.TempDir(), "-channel", "/tv="+list)
	c.at("http://"+c.node.Front.HTTPAddr().String()).send("GET", "/tv.ts", "", "Authorization", "")
	c.wantBody("listAlerts", "", `{"path":"/tv","message":"the channel skips 2 of its assets","error":"/vod/a: `)
}

func TestMissingFolderIsAnAlert(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "nas")
	c := newClient(t, "-vod", "/vod=file://"+dir)
	c.wantBody("listAlerts", "", "nas does not exist")
	proxytest.Must(t, os.Mkdir(dir, 0o700))
	c.wantBody("listAlerts", "", `"total":0`)
}
