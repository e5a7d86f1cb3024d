//go:build e2e

package harness

import (
	"slices"
	"testing"
	"time"

	"weir/admission"
	"weir/proxy/format/pathtoken"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

// StartPathLinks serves a live stream in each way that an edge can. By way, it returns the URL of the stream's folder,
// with a token in the path.
func StartPathLinks(t testing.TB) map[string]string {
	const keys = "k1 0123456789abcdef0123456789abcdef"
	token, err := admission.Sign([]byte(keys), "", admission.Claim{Path: "/cam", Until: time.Now().Add(time.Hour)})
	proxytest.Must(t, err)
	folder := pathtoken.Segment(token) + "/cam/"
	signed := []string{"-admission.keys", proxytest.File(t, "keys", []byte(keys)), "-admission.token-transport=path"}
	source := []string{
		"-splitter.write-timeout=1m",
		"-source", "/cam=" + edgetest.Origin(t, origintest.Options{}).URL() + LivePath + "#always",
	}
	start := func(flags ...string) string {
		n := StartNode(t, append(flags, "-http=127.0.0.1:0", "-passthrough.udp=")...)
		return "http://" + n.Front.HTTPAddr().String()
	}
	origin := start(source...)
	fleet := StartFleet(t, 2, slices.Concat(source, signed)...)
	proxytest.WaitFor(t, "one pull", func() bool { return len(fleet.Pullers()) == 1 })
	puller := slices.Index(fleet.Edges, fleet.Pullers()[0])
	return map[string]string{
		"splitter":     fleet.Edges[puller].HTTP + folder,
		"cluster":      fleet.Edges[1-puller].HTTP + folder,
		"cache":        start(append(signed, "-mode=cache", "-origin", origin)...) + folder,
		"pass-through": start(append(signed, "-mode=passthrough", "-origin", origin)...) + folder,
	}
}
