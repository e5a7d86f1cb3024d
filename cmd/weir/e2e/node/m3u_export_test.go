//go:build e2e

package node

import (
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// Readers that stall hold no worker, and a list of many batches has each channel once, in its provider's order.
func TestPlaylistBesideStalledReaders(t *testing.T) {
	t.Parallel()
	logo := "http://logos.example/" + strings.Repeat("x", 4000) // makes the list larger than the socket buffers
	var list []byte
	want := []string{"/tv/c7.ts"} // a -source replaces it
	for i := 1999; i >= 0; i-- {
		list = fmt.Appendf(list, "#EXTINF:-1 tvg-logo=%q,C%d\nhttp://127.0.0.1:1/%[2]d\n", logo, i)
		if i != 7 {
			want = append(want, fmt.Sprintf("/tv/c%d.ts", i))
		}
	}
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-m3u", "/tv="+proxytest.File(t, "list.m3u", list),
		"-source", "/tv/c7=rtsp://"+proxytest.ClosedAddr(t))
	addr := n.Front.HTTPAddr().String()
	get := func() (paths []string) {
		for line := range strings.Lines(proxytest.ReadAll(t, openURL(t, "http://"+addr+"/playlist.m3u").Body)) {
			if path, ok := strings.CutPrefix(strings.TrimSpace(line), "http://"+addr); ok {
				paths = append(paths, path)
			}
		}
		return paths
	}
	proxytest.WaitFor(t, "the list", func() bool { return len(get()) > 1 })
	for range runtime.GOMAXPROCS(0) {
		c, err := net.Dial("tcp", addr)
		proxytest.Must(t, err)
		defer c.Close()
		fmt.Fprint(c, "GET /playlist.m3u HTTP/1.1\r\nHost: edge\r\n\r\n")
		_, err = io.ReadFull(c, make([]byte, 1))
		proxytest.Must(t, err)
	}
	if got := get(); !slices.Equal(got, want) {
		t.Errorf("%d entries, want %d: %.100s", len(got), len(want), fmt.Sprint(got))
	}
}
