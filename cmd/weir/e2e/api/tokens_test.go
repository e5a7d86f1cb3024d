//go:build e2e

package api

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/golang-jwt/jwt/v5"

	"weir/admission"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func signingKeys(t *testing.T) string {
	return proxytest.File(t, "url.keys", []byte("k1 "+strings.Repeat("7b", 32)))
}

func (c *client) issue(body string) (token api.IssuedToken) {
	c.t.Helper()
	proxytest.Must(c.t, json.Unmarshal(c.do(201, "createToken", "", body), &token))
	return token
}

// statusWith returns the status of the response to a viewer's request with a token.
func (c *client) statusWith(token string) int {
	viewer := c.at("http://" + c.node.Front.HTTPAddr().String())
	return viewer.send("GET", "/live/a/?token="+token, "", "Authorization", "", "Accept", "text/html").StatusCode
}

func (c *client) wantBody(id, target, want string) {
	c.t.Helper()
	if got := string(c.do(200, id, target, "")); !strings.Contains(got, want) {
		c.t.Errorf("%s %s: %s, want %s", id, target, got, want)
	}
}

func TestRevokedKeyEndsOnlyItsPublisherAtAnyEdge(t *testing.T) {
	t.Parallel()
	flags := []string{
		"-publish", "/live/", "-admission.keys", signingKeys(t), "-cluster.listen", "127.0.0.1:0",
		"-cluster.key-file", proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32))), "-cluster.name",
	}
	a := newClient(t, append(flags, "a")...)
	seed := result[api.Cluster](a, "getCluster", "", "").Nodes[0].Address
	b := newClient(t, append(flags, "b", "-cluster.join", seed)...)
	const key = `{"path":"/live","publish":true,"for":"1h"}`
	lost, kept, link := a.issue(key), a.issue(key), b.issue(`{"path":"/live/a","for":"1h"}`)
	at := "rtsp://" + a.node.Front.RTSPAddr().String()
	encoder := edgetest.Publish(t, at+"/live/a?token="+lost.Token, 'a')
	edgetest.Publish(t, at+"/live/b?token="+kept.Token, 'b')
	proxytest.WaitFor(t, "b knows the keys and the streams", func() bool {
		return result[api.ListPage[struct{}]](b, "listTokens", "?path=/live/a", "").Total == 2 &&
			strings.Contains(string(b.do(200, "getCluster", "", "")), `{"stream":"/live/a","input":"primary publisher"}`)
	})
	a.wantBody("listViewers", "?publishers=false", `"total":0`)
	a.wantBody("listViewers", "", `"total":2`) // a kick must be able to name a publisher
	a.wantBody("getNode", "", `"viewers":0`)

	viewer := proxytest.Dial(t, link.URLs["rtsp"])
	viewer.Watch()
	a.wantBody("getStream", "live/a", `"viewers":0`) // b is no viewer
	b.wantBody("getStream", "live/a", `"viewers":1`)
	b.wantBody("getCluster", "", `{"stream":"/live/a","peer":"a","input":"primary publisher"}`)
	a.do(204, "revokeToken", link.Token, "")
	b.wantBody("listTokens", "", `"total":3`)
	proxytest.WaitFor(t, "the viewer is gone", func() bool {
		return result[api.ListPage[api.Viewer]](b, "listViewers", "?publishers=false", "").Total == 0
	})

	b.do(204, "revokeToken", lost.ID, "")
	encoder.WantEnd()
	a.wantBody("listPublishers", "?path=/live/b", `"total":1`)
	late := newClient(t, append(flags, "c", "-cluster.join", seed)...)
	proxytest.WaitFor(t, "a new edge knows both revocations", func() bool {
		return strings.Count(string(late.do(200, "listTokens", "", "")), `"revoked":true`) == 2
	})
}

// The ID in a viewer's row revokes a link that is not recorded, also at another edge than the viewer's.
func TestViewersTokenIsRevokedByID(t *testing.T) {
	t.Parallel()
	flags := []string{
		"-source", "/live/a=" + edgetest.Origin(t, origintest.Options{}).URL() + "/live/clock",
		"-admission.keys", signingKeys(t), "-cluster.listen", "127.0.0.1:0",
		"-cluster.key-file", proxytest.File(t, "keys", []byte(strings.Repeat("5a", 32))), "-cluster.name",
	}
	a := newClient(t, append(flags, "a")...)
	seed := result[api.Cluster](a, "getCluster", "", "").Nodes[0].Address
	b := newClient(t, append(flags, "b", "-cluster.join", seed)...)
	link := a.issue(`{"path":"/live/a","for":"1h"}`)
	a.wantBody("listTokens", "", `"total":0`)
	proxytest.Dial(t, link.URLs["rtsp"]).Watch()
	viewers := func() []api.Viewer { return result[api.ListPage[api.Viewer]](b, "listViewers", "", "").Items }
	proxytest.WaitFor(t, "b lists the viewer", func() bool { return len(viewers()) == 1 })
	b.do(404, "revokeToken", "0123456789abcdef", "")
	b.do(204, "revokeToken", viewers()[0].TokenID, "")
	proxytest.WaitFor(t, "the link is refused, and its viewer is gone", func() bool {
		return a.statusWith(link.Token) == 403 && len(viewers()) == 0
	})
}

func TestRevocationSurvivesRestart(t *testing.T) {
	t.Parallel()
	flags := []string{
		"-publish", "/live/", "-admission.keys", signingKeys(t), "-source-file", filepath.Join(t.TempDir(), "s"),
	}
	c := newClient(t, flags...)
	const link = `{"path":"/live/a","user":"ann","for":"1h"}`
	revoked, valid := c.issue(link), c.issue(link)
	c.do(204, "revokeToken", revoked.ID, "")
	c = newClient(t, flags...)
	if got, other := c.statusWith(revoked.Token), c.statusWith(valid.Token); got != 403 || other == 403 || other == 401 {
		t.Errorf("status %d with the revoked link, and %d with the other", got, other)
	}
	c.wantBody("listTokens", "", `"total":2`)
}

func TestTokenRequestsAreChecked(t *testing.T) {
	t.Parallel()
	newClient(t).do(409, "createToken", "", `{"path":"/a","for":"1h"}`)
	c := newClient(t, "-admission.keys", signingKeys(t), "-rtmp", "127.0.0.1:0", "-srt", "127.0.0.1:0",
		"-webrtc", "127.0.0.1:0")
	for _, body := range []string{
		`{"path":"/a"}`, `{"path":"/a","for":"-1h"}`, `{"path":"/a","for":"99999h"}`, `{"for":"1h"}`,
		`{"path":"/a","for":"1h","user":"a\nb"}`, `{"path":"/a","for":"1h","max":1}`,
	} {
		c.do(400, "createToken", "", body)
	}
	c.do(404, "revokeToken", "nonsense", "")
	key := c.issue(`{"path":"/live/a","publish":true,"for":"1h"}`)
	for name, want := range map[string]string{
		"rtsp": "/live/a?", "rtmp": "/live/a?", "whip": "/live/a/whip?", "browser": "/live/a/publish?",
		"srt": "?streamid=publish:live/a:",
	} {
		if !strings.HasSuffix(key.URLs[name], want+"token="+key.Token) {
			t.Errorf("%s: %s", name, key.URLs[name])
		}
	}
}

func TestTokenRecordsAreBounded(t *testing.T) {
	t.Parallel()
	file, keys := filepath.Join(t.TempDir(), "s"), signingKeys(t)
	key := newClient(t, "-admission.keys", keys).issue(`{"path":"/a","publish":true,"for":"1h"}`)
	records := map[string]admission.TokenRecord{}
	for i := range admission.MaxTokens {
		key.ID = fmt.Sprint(i)
		records[key.ID] = key.TokenRecord
	}
	text, _ := json.Marshal(records)
	proxytest.Must(t, os.WriteFile(file+".tokens", text, 0o600))
	c := newClient(t, "-admission.keys", keys, "-source-file", file)
	c.do(409, "createToken", "", `{"path":"/a","publish":true,"for":"1h"}`)
	c.issue(`{"path":"/a","for":"1h"}`)
	c.do(204, "revokeToken", "7", "")
}

func TestRevokedJWTIsRefusedWithEitherSignature(t *testing.T) {
	t.Parallel()
	key, err := ecdsa.GenerateKey(elliptic.P256(), nil)
	proxytest.Must(t, err)
	der, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	proxytest.Must(t, err)
	public := proxytest.File(t, "jwt.pem", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
	c := newClient(t, "-publish", "/live/", "-admission.jwt", public, "-admission.jwt-algorithms", "ES256",
		"-source-file", filepath.Join(t.TempDir(), "s"))
	sign := func(claims jwt.MapClaims) string { // each call has another signature
		token, err := jwt.NewWithClaims(jwt.SigningMethodES256, claims).SignedString(key)
		proxytest.Must(t, err)
		return token
	}
	ann, bob := jwt.MapClaims{"sub": "ann", "exp": 1e12}, jwt.MapClaims{"sub": "bob", "exp": 1e12}
	c.do(204, "revokeToken", sign(ann), "")
	if got, other := c.statusWith(sign(ann)), c.statusWith(sign(bob)); got != 403 || other != 200 {
		t.Errorf("status %d with the revoked JWT, and %d with the other", got, other)
	}
	c.do(204, "revokeToken", sign(jwt.MapClaims{"nbf": 1e11, "exp": 2e11}), "")
	c.do(404, "revokeToken", sign(jwt.MapClaims{"nbf": 1e11}), "")
	c.do(404, "revokeToken", sign(bob)+"A", "")
	c.wantBody("listTokens", "", `"total":2`)
}
