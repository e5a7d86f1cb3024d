//go:build e2e

package api

import (
	"strings"
	"testing"

	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestBlockIsListedAndLiftedAtAnyEdge(t *testing.T) {
	t.Parallel()
	flags := []string{
		"-source", "/cam=" + edgetest.Origin(t, origintest.Options{}).URL() + "/live/clock",
		"-cluster.listen", "127.0.0.1:0",
		"-cluster.key-file", proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32))), "-cluster.name",
	}
	a := newClient(t, append(flags, "a")...)
	seed := result[api.Cluster](a, "getCluster", "", "").Nodes[0].Address
	b := newClient(t, append(flags, "b", "-cluster.join", seed)...)
	camera := "rtsp://" + a.node.Front.RTSPAddr().String() + "/cam"
	edgetest.Watch(t, camera, "tcp")
	viewers := func() []api.Viewer { return result[api.ListPage[api.Viewer]](b, "listViewers", "", "").Items }
	proxytest.WaitFor(t, "b lists the viewer", func() bool { return len(viewers()) == 1 })
	viewer := viewers()[0]
	b.do(204, "disconnectViewer", viewer.ID+"?for=1h", "")
	b.do(204, "unblock", "192.0.2.1", "")
	b.wantBody("listBlocks", "", `"total":1`)
	b.wantBody("listBlocks", "?address=192.0.2.1", `"total":0`)
	a.wantBody("listBlocks", "?scope=node", `"path":"/cam"`)
	b.do(204, "unblock", viewer.Address, "")
	b.wantBody("listBlocks", "", `"total":0`)
	edgetest.Watch(t, camera, "tcp")
}
