//go:build e2e

package browser

import (
	"testing"
	"time"

	"weir/admission"
	"weir/proxy/proxytest"
)

func TestErrorPagesGiveUsefulAdvice(t *testing.T) {
	needPlayerPage(t)
	const keys = "k1 0123456789abcdef0123456789abcdef"
	edge := startShowEdge(t, "-vod", "/vod="+t.TempDir(), "-admission.keys", proxytest.File(t, "keys", []byte(keys)))
	b := openTab(t, "about:blank")
	open := func(path string, claim admission.Claim) {
		token, err := admission.Sign([]byte(keys), "", claim)
		proxytest.Must(t, err)
		b.navigate(edge.http + path + "?token=" + token)
	}
	valid := admission.Claim{Path: "/vod", Until: time.Now().Add(time.Hour)}
	open("/vod/nope.mp4/", valid)
	b.want("document.querySelector('h1')?.textContent === 'Not found'")
	open("/live/show/", valid) // the home page takes this token
	b.want("document.title.includes('Access denied') && document.links[0].search === location.search")
	open("/live/show/", admission.Claim{Path: "/live", Until: time.Now().Add(-time.Hour)})
	b.want("document.title.includes('Access denied') && !document.links.length")
	b.navigate(edge.http + "/live/show/")
	b.want("document.body.innerText.includes('token') && !document.body.innerText.includes('password')")
}
