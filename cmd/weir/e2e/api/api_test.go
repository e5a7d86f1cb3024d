//go:build e2e

// Package api tests the admin API of a running edge against its OpenAPI document.
package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/cmd/weir/internal/node/api"
	"weir/proxy/monitor/event"
	"weir/proxy/monitor/stream"
	"weir/proxy/proxytest"
	"weir/proxy/proxytest/edgetest"
	"weir/proxy/server/origintest"
)

func TestMain(m *testing.M) { proxytest.Main(m) }

// password needs escaping in a URL.
const password = "s3cret@#1"

// A client knows the API only from the document that the node serves, and validates each response against it.
type client struct {
	t         *testing.T
	node      *edge.Node
	base      string
	doc       *openapi3.T
	succeeded map[string]bool // by operation ID
}

func newClient(t *testing.T, flags ...string) *client {
	n := harness.StartNode(t,
		append([]string{"-http", "127.0.0.1:0", "-source-file", filepath.Join(t.TempDir(), "s")}, flags...)...)
	c := &client{t: t, node: n, base: "http://" + n.Admin.Addr().String(), succeeded: map[string]bool{}}
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	res := c.send("GET", "/api/v1/openapi.json", "")
	var err error
	c.doc, err = openapi3.NewLoader().LoadFromData([]byte(proxytest.ReadAll(t, res.Body)))
	proxytest.Must(t, err)
	proxytest.Must(t, c.doc.Validate(t.Context()))
	return c
}

func (c *client) send(method, path, body string, header ...string) *http.Response {
	c.t.Helper()
	req, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	proxytest.Must(c.t, err)
	req.Header.Set("Authorization", "Bearer t0ken")
	for h := range slices.Chunk(header, 2) {
		if req.Header.Set(h[0], h[1]); h[1] == "" {
			req.Header.Del(h[0])
		}
	}
	res, err := http.DefaultClient.Do(req)
	proxytest.Must(c.t, err)
	c.t.Cleanup(func() { res.Body.Close() })
	return res
}

// do calls an operation, and returns the response body. target is its path parameter, if any, and its query.
func (c *client) do(want int, id, target, body string) []byte {
	c.t.Helper()
	parameter, query, _ := strings.Cut(target, "?")
	for path, item := range c.doc.Paths.Map() {
		for method, op := range item.Operations() {
			if op.OperationID == id {
				path, _, _ = strings.Cut(path, "{")
				res := c.send(method, c.doc.Servers[0].URL+path+url.PathEscape(parameter)+"?"+query, body)
				return c.validate(op, want, res)
			}
		}
	}
	c.t.Fatalf("the document has no operation %s", id)
	return nil
}

func (c *client) validate(op *openapi3.Operation, want int, res *http.Response) []byte {
	c.t.Helper()
	contentType, _, _ := strings.Cut(res.Header.Get("Content-Type"), ";")
	if res.Header.Get("Access-Control-Allow-Origin") != "" {
		c.t.Errorf("%s: other sites may read the response", op.OperationID)
	}
	var body []byte
	if contentType != "text/event-stream" && (op.OperationID != "getPreview" || want >= 400) { // both are endless
		body = []byte(proxytest.ReadAll(c.t, res.Body))
	}
	documented := op.Responses.Status(want)
	if want >= 400 {
		documented = op.Responses.Default()
	}
	if res.StatusCode != want || documented == nil || bytes.Contains(body, []byte("s3cret")) {
		c.t.Fatalf("%s: %d %.500s, want a documented %d without secrets", op.OperationID, res.StatusCode, body, want)
	}
	c.succeeded[op.OperationID] = c.succeeded[op.OperationID] || want < 400
	switch content := documented.Value.Content[contentType]; {
	case content == nil && want != http.StatusNoContent:
		c.t.Errorf("%s: undocumented Content-Type %q", op.OperationID, contentType)
	case strings.HasSuffix(contentType, "json"):
		c.validateJSON(content.Schema.Value, body)
	}
	return body
}

func (c *client) validateJSON(schema *openapi3.Schema, body []byte) {
	c.t.Helper()
	var value any
	proxytest.Must(c.t, json.Unmarshal(body, &value))
	if err := schema.VisitJSON(value, openapi3.VisitAsResponse()); err != nil {
		c.t.Errorf("%.500s: %.500v", body, err)
	}
	c.wantDocumented(schema, value)
}

// wantDocumented checks that the schema has every field of value. The document itself allows others, for later
// releases.
func (c *client) wantDocumented(schema *openapi3.Schema, value any) {
	c.t.Helper()
	properties := propertiesOf(schema)
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			c.wantDocumented(schema.Items.Value, item)
		}
	case map[string]any:
		for name, field := range value {
			if properties[name] != nil {
				c.wantDocumented(properties[name].Value, field)
			} else if len(properties) > 0 {
				c.t.Errorf("the field %s is not documented", name)
			}
		}
	}
}

func propertiesOf(schema *openapi3.Schema) openapi3.Schemas {
	all := openapi3.Schemas{}
	for _, part := range schema.AllOf {
		maps.Copy(all, propertiesOf(part.Value))
	}
	maps.Copy(all, schema.Properties)
	return all
}

func result[T any](c *client, id, target, body string) (v T) {
	c.t.Helper()
	proxytest.Must(c.t, json.Unmarshal(c.do(http.StatusOK, id, target, body), &v))
	return v
}

func (c *client) waitForState(path, label string) {
	c.t.Helper()
	proxytest.WaitFor(c.t, path+" is "+label, func() bool {
		return result[api.Stream](c, "getStream", path, "").Label() == label
	})
}

// nextEvent returns the data of the next server-sent event of a type.
func (c *client) nextEvent(from *bufio.Scanner, of event.Type) (e event.Event) {
	c.t.Helper()
	for from.Scan() && from.Text() != "event: "+string(of) {
	}
	from.Scan()
	data := bytes.TrimPrefix(from.Bytes(), []byte("data: "))
	proxytest.Must(c.t, json.Unmarshal(data, &e))
	c.validateJSON(c.doc.Components.Schemas["Event"].Value, data)
	return e
}

func TestAddCameraAndCorrectItsPassword(t *testing.T) {
	t.Parallel()
	hooked := make(chan event.Event, 100)
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var e event.Event
		if json.NewDecoder(r.Body).Decode(&e) == nil && r.Header.Get("Webhook-Signature") != "" {
			hooked <- e
		}
	}))
	t.Cleanup(hook.Close)
	camera := edgetest.Origin(t, origintest.Options{User: "cam", Password: password})
	c := newClient(t, "-admin.webhook", hook.URL+"/s3cret", "-admin.webhook-secret", "s3cret")
	c.do(200, "getConfig", "", "")
	events := bufio.NewScanner(c.send("GET", "/api/v1/events", "").Body)

	c.do(201, "putSource", "/cam/front door",
		`{"url":"`+camera.URL()+`/live/clock","username":"cam","password":"wrong s3cret","always":true,"max":3}`)
	down := c.nextEvent(events, event.StreamDown)
	if posted := <-hooked; down.Reason != "auth_failed" || posted.ID != down.ID {
		t.Errorf("event %+v, webhook %+v", down, posted)
	}
	c.waitForState("cam/front door", "failed: auth failed")
	for path, want := range map[string]string{
		"/origins/list":  `"state":"down"`,
		"/api/v1/alerts": `{"items":[{"path":"/cam/front door","message":"authentication failed`,
		"/metrics":       `state{reason="auth_failed",state="failed",stream="/cam/front door"} 1`,
	} {
		if got := proxytest.ReadAll(t, c.send("GET", path, "").Body); !strings.Contains(got, want) {
			t.Errorf("%s lacks %s", path, want)
		}
	}

	correction := `{"password":"` + password + `"}`
	if r := result[stream.SourceTestResult](c, "testSource", "?path=/cam/front+door",
		correction); r.State != stream.Live ||
		r.Frame == nil || len(r.Tracks) != 2 {
		t.Errorf("test: %+v", r)
	}
	if s := result[api.Source](c, "patchSource", "cam/front door", correction); !s.Always || s.Max != 3 || !s.Editable {
		t.Errorf("the patch has changed other fields: %+v", s)
	}
	up := c.nextEvent(events, event.StreamUp)
	var s api.Stream
	proxytest.WaitFor(t, "the stream is live and measured", func() bool {
		s = result[api.Stream](c, "getStream", "cam/front door", "")
		return s.State == stream.Live && s.BitrateIn > 0 && s.Tracks[0].Height > 0 && s.Tracks[0].FrameRate == 25
	})
	for _, u := range []string{s.URLs["player"], s.URLs["mp4"], s.URLs["ts"]} {
		if res := c.at(u).send("GET", "", "", "Authorization", ""); res.StatusCode != http.StatusOK {
			t.Errorf("%s: %s", u, res.Status)
		}
	}
	proxytest.WaitFor(t, "viewers are counted", func() bool {
		s = result[api.Stream](c, "getStream", "cam/front door", "")
		return s.Viewers == 2 && s.BitrateOut > 0 && result[api.NodeSummary](c, "getNode", "", "").BitrateOut > 0
	})

	if res := c.at(s.URLs["radio"]).send("GET", "", "", "Authorization", ""); res.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", s.URLs["radio"], res.Status)
	}

	resumed := bufio.NewScanner(c.send("GET", "/api/v1/events", "", "Last-Event-ID", fmt.Sprint(down.ID)).Body)
	if again := c.nextEvent(resumed, event.StreamUp); again.ID != up.ID {
		t.Errorf("resumed with %+v, want %+v", again, up)
	}
	late := bufio.NewScanner(c.send("GET", "/api/v1/events", "", "Last-Event-ID", "1").Body)
	for late.Scan() && !strings.HasPrefix(late.Text(), "event:") {
	}
	if err := late.Err(); err != nil {
		t.Fatal(err)
	}
	if late.Text() != "event: gap" {
		t.Errorf("after missed events: %q", late.Text())
	}
}

// at returns a client for another base URL.
func (c *client) at(base string) *client { return &client{t: c.t, base: base} }

// A viewer stays connected while its stream moves to the backup, which first refuses UDP, and returns.
func TestSourceSwitchesToBackupAndBack(t *testing.T) {
	t.Parallel()
	first, backup := edgetest.Origin(t, origintest.Options{}), edgetest.Origin(t, origintest.Options{})
	c := newClient(t, "-splitter.failback", "200ms", "-origin.health-interval", "50ms")
	body := c.send("GET", "/api/v1/events", "").Body
	defer time.AfterFunc(3*proxytest.Timeout, func() { body.Close() }).Stop() // fails a wait for an event
	events := bufio.NewScanner(body)
	c.do(http.StatusCreated, "putSource", "front door", `{"url":"`+first.URL()+`/live/clock",
		"backups":[{"url":"`+backup.URL()+`/live/clock","transport":"auto"}]}`)
	viewer := edgetest.Watch(t, "rtsp://"+c.node.Front.RTSPAddr().String()+"/front%20door", "tcp")
	playsFrom := func(of event.Type, isBackup bool) {
		t.Helper()
		for strings.HasSuffix(c.nextEvent(events, of).Origin, " (backup 1)") != isBackup {
			of = event.StreamSwitched // a pause of the machine has caused an extra switch
		}
		edgetest.WaitForPackets(t, []*edgetest.Watcher{viewer}, 0, 10)
	}
	playsFrom(event.StreamUp, false)
	first.Die()
	playsFrom(event.StreamSwitched, true)
	proxytest.Must(t, first.Revive())
	playsFrom(event.StreamSwitched, false)
	proxytest.Must(t, viewer.Err())
}

func TestEveryOperationMatchesTheDocument(t *testing.T) {
	t.Parallel()
	o := edgetest.Origin(t, origintest.Options{HTTP: proxytest.Host() + ":0"})
	c := newClient(t, "-origin", o.URL(), "-origin", o.HTTPURL(), "-cluster.listen", "127.0.0.1:0",
		"-publish", "/pushed",
		"-admin.token", "t0ken", "-source", "/fixed=rtsp://me:s3cret@"+proxytest.ClosedAddr(t)+"/s3cret")
	for range 3 {
		proxytest.Dial(t, "rtsp://"+c.node.Front.RTSPAddr().String()+"/live/clock").Watch()
	}
	file := c.at("http://"+c.node.Front.HTTPAddr().String()).send("GET", "/clip.ts", "", "Authorization", "")
	if proxytest.ReadAll(t, file.Body); file.StatusCode != http.StatusOK {
		t.Fatal(file.Status)
	}
	c.waitForState("live/clock", "live")
	c.waitForState("fixed", "failed: unreachable")
	proxytest.WaitFor(t, "an object is cached", func() bool {
		return result[api.ListPage[struct{}]](c, "listCacheObjects", "?prefix=/clip", "").Total == 1
	})
	proxytest.WaitFor(t, "the first sample", func() bool {
		return result[api.Cluster](c, "getCluster", "", "").Nodes[0].Load != nil
	})
	first := result[api.ListPage[api.Viewer]](c, "listViewers", "?path=/live&limit=2", "")
	rest := result[api.ListPage[api.Viewer]](c, "listViewers", "?path=/live&cursor="+first.NextCursor, "")
	if len(first.Items) != 2 || len(rest.Items) != 1 || rest.Total != 3 || rest.NextCursor != "" {
		t.Fatalf("pages of viewers: %+v, %+v", first, rest)
	}
	origin, clock := strings.TrimPrefix(o.URL(), "rtsp://"), `{"url":"`+o.URL()+`/live/clock"}`
	for _, step := range []struct {
		status                 int
		id, target, body, want string
	}{
		{200, "getOpenAPI", "", "", "3.0.3"},
		{200, "getNode", "", "", `"streams":{"connecting":0,"failed":1,"idle":0,"live":2}`}, // one is cached
		{200, "patchNode", "", `{"draining":true}`, `"ready":false,"draining":true`},
		{200, "patchNode", "", `{"draining":false,"log_level":"warn"}`, `"draining":false,"log_level":"warn"`},
		{400, "patchNode", "", `{"log_level":"loud"}`, "must be debug"},
		{200, "listStreams", "?state=live", "", `"kind":"dynamic"`},
		{201, "putPush", "tube", `{"path":"live/clock","url":"rtmp://127.0.0.1:1/s3cret/k","paused":true}`, `"paused"`},
		{200, "patchPush", "tube", `{"published_only":true}`, `"server":"rtmp://127.0.0.1:1","paused":true`},
		{200, "getPush", "tube", "", `"published_only":true`},
		{200, "listPushes", "?path=/live/clock", "", `"total":1`},
		{204, "deletePush", "tube", "", ""},
		{201, "putLadder", "abr", `{"members":["live/clock","/fixed"]}`, `"editable":true`},
		{200, "getLadder", "abr", "", `"members":["/live/clock","/fixed"]`},
		{200, "listLadders", "", "", `"total":1`},
		{204, "deleteLadder", "abr", "", ""},
		{200, "listStreams", "?q=FIX", "", `"total":1`},
		{400, "listStreams", "?state=up", "", "must be idle"},
		{400, "listStreams", "?limit=10001", "", "from 1 to 10000"},
		{400, "listStreams", "?cursor=!", "", "next_cursor"},
		{200, "listStreams", "?sort=-viewers&limit=1", "", `"path":"/live/clock"`},
		{200, "listStreams", "?sort=-resolution&limit=1", "", `"path":"/live/clock"`},
		{200, "listStreams", "?sort=-last_error_at&limit=1", "", `"path":"/fixed"`},
		{200, "listStreams", "?sort=state&limit=1", "", `"path":"/fixed"`},
		{400, "listStreams", "?sort=color", "", "cannot sort"},
		{200, "listAlerts", "", "", `"total":1`},
		{200, "getHistory", "", "", `"live_streams"`},
		{200, "getHistory", "?after=2999-01-01T00:00:00Z", "", `[]`},
		{400, "getHistory", "?after=noon", "", "time of a sample"},
		{200, "getPreview", "live/clock", "", ""},
		{404, "getPreview", "none", "", "no stream"},
		{404, "getStream", "none", "", "no stream"},
		{400, "getStream", "a/../b", "", "path"},
		{200, "getSnapshot", "live/clock", "", "moov"},
		{404, "getSnapshot", "fixed", "", "no snapshot"},
		{201, "putSource", "a", `{"url":"http://127.0.0.1:1/s3cret#probe=off","headers":["X-Key: s3cret,@#"]}`, "off"},
		{200, "patchSource", "a", `{"max":2}`, `"max":2,"probe":"off"`},
		{200, "patchSource", "a", `{"name":"Ünï, #1","group":"g","backups":[{"url":"rtsp://me:s3cret@127.0.0.1:1"}]}`,
			`"backups":[{"server":"rtsp://127.0.0.1:1"`},
		{200, "listStreams", "?q=%C3%BCn", "", `"name":"Ünï, #1"`},
		{200, "putSource", "a", clock, `"has_password":false,"always":false,"editable"`},
		{409, "deleteSource", "fixed", "", "in the configuration"},
		{200, "listSources", "", "", `"total":2`},
		{200, "listChannelLists", "", "", `"total":0`},
		{200, "listVOD", "", "", `"total":0`},
		{200, "getSource", "fixed", "", `"username":"me","has_password":true,"always":false,"editable":false`},
		{204, "deleteSource", "a", "", ""},
		{404, "deleteSource", "a", "", "no source"},
		{404, "patchSource", "a", clock, "no source"},
		{409, "putSource", "fixed", clock, "in the configuration"},
		{400, "putSource", "a", `{"url":"ftp://me:s3cret@a/b"}`, "must begin with"},
		{400, "putSource", "a", `{"url":"rtsp://a/b\n/c=rtsp://d"}`, "control characters"},
		{400, "putSource", "a", `{"uri":"rtsp://a"}`, "unknown field"},
		{400, "putSource", "a", `{"url":"rtsp://a","always":"yes"}`, "always must be of type bool"},
		{400, "putSource", "a", `{}`, "url is required"},
		{400, "putSource", "a", `null`, "JSON object"},
		{413, "putSource", "a", strings.Repeat(" ", 64<<10+1), "at most"},
		{200, "testSource", "", `{"url":"` + o.URL() + `/live/none"}`, `"reason":"not_found"`},
		{200, "testSource", "", `{"url":"` + o.HTTPURL() + `/hello.txt"}`, `"reason":"no_media"`},
		{200, "testSource", "?path=fixed", `{}`, `"reason":"unreachable"`},
		{400, "testSource", "", `{"url":"10.0.0.9"}`, "is missing"},
		{204, "disconnectViewer", rest.Items[0].ID + "?for=1s", "", ""},
		{404, "disconnectViewer", rest.Items[0].ID, "", "no such viewer"},
		{204, "ban", "192.0.2.0/24?for=1h", "", ""},
		{400, "ban", "nonsense", "", "not an IP address"},
		{400, "ban", "../drain", "", "is not an IP address"},
		{200, "listBans", "", "", `"manual":true`},
		{200, "listSRTConnections", "?path=/live/clock", "", `"total":0`},
		{200, "listBans", "?address=192.0.2.7", "", `"total":1`},
		{200, "listBans", "?address=192.0.3.7", "", `"total":0`},
		{204, "unban", "192.0.2.0/24", "", ""},
		{200, "listBlocks", "", "", `"items"`},
		{400, "listBlocks", "?address=x", "", "address"},
		{204, "unblock", "192.0.2.0/24", "", ""},
		{400, "unblock", "x", "", ""},
		{204, "patchOrigin", origin, `{"draining":true}`, ""},
		{404, "patchOrigin", "none", `{"draining":true}`, "no origin"},
		{200, "listOrigins", "", "", `"draining":true`},
		{204, "patchOrigin", origin, `{"draining":true,"everywhere":true}`, ""},
		{404, "patchOrigin", "none", `{"draining":true,"everywhere":true}`, "no origin"},
		{409, "patchOrigin", origin, `{"draining":false}`, "-everywhere"},
		{200, "getOriginSessions", "", "", `"drained":["` + origin},
		{200, "getCache", "", "", `"objects":1`},
		{200, "purgeCache", "", `{"prefix":"/"}`, `"purged":1`},
		{400, "purgeCache", "", `{}`, "exactly one"},
		{200, "getConfig", "", "", `{"name":"admin.token","value":"***"`},
		{200, "listRules", "", "", `"total":0`},
		{200, "explain", "?url=/a.bin", "", `"mode":"cache"`},
		{200, "reloadConfig", "", "", ""},
		{200, "getCluster", "", "", `"load":{"time"`},
		{200, "followRequests", "?follow=false", "", ""},
		{400, "followRequests", "?client=nonsense", "", "not an IP address"},
		{400, "followRequests", "?result=bad", "", "result must be"},
		{200, "streamEvents", "", "", ""},
		{200, "listEvents", "", "", `"origin.up"`},
		{200, "listEvents", "?path=/fixed&limit=1", "", `"stream.down"`},
	} {
		if got := c.do(step.status, step.id, step.target, step.body); !bytes.Contains(got, []byte(step.want)) {
			t.Errorf("%s %s: %.1000s, want %s", step.id, step.target, got, step.want)
		}
	}
	encoder := edgetest.Publish(t, "rtsp://"+c.node.Front.RTSPAddr().String()+"/pushed?backup=1&key=s3cret", 'b')
	var publishers []stream.Publisher
	proxytest.WaitFor(t, "the publisher is active", func() bool {
		publishers = result[api.ListPage[stream.Publisher]](c, "listPublishers", "?path=/pushed", "").Items
		return len(publishers) == 1 && publishers[0].State == stream.PublisherActive
	})
	c.do(200, "listEvents", "?path=/pushed", "")
	c.do(404, "disconnectPublisher", "none", "")
	c.do(204, "disconnectPublisher", publishers[0].ID, "")
	encoder.WantEnd()
	c.do(200, "listTokens", "", "")
	signer := newClient(t, "-admission.keys", signingKeys(t))
	signer.succeeded = c.succeeded
	signer.do(204, "revokeToken", signer.issue(`{"path":"/a","for":"1h"}`).Token, "")
	c.do(200, "getTimeshift", "", "")
	recorder := newClient(t, "-timeshift.dir", t.TempDir())
	recorder.do(201, "putSource", "cam", `{"url":"rtsp://127.0.0.1:1/","timeshift":"2h"}`)
	s := result[api.Stream](recorder, "getStream", "cam", "")
	hasURL := strings.HasSuffix(s.URLs["rewind_hls"], "/cam/rewind.m3u8")
	if s.Timeshift == nil || s.Timeshift.WindowS != 7200 || !hasURL {
		t.Errorf("a time-shifted stream: %+v", s)
	}
	films := newClient(t, "-vod", "/films=file://"+clipFolder(t))
	films.succeeded = c.succeeded
	films.do(200, "getVODAsset", "films/clip.ts", "")
	for _, item := range c.doc.Paths.Map() {
		for _, op := range item.Operations() {
			if !c.succeeded[op.OperationID] {
				t.Errorf("%s is not tested", op.OperationID)
			}
		}
	}
}

func TestClusterShowsLoadAndPullsOfOtherEdges(t *testing.T) {
	t.Parallel()
	camera := edgetest.Origin(t, origintest.Options{})
	keys := filepath.Join(t.TempDir(), "keys")
	proxytest.Must(t, os.WriteFile(keys, []byte(strings.Repeat("5a", 32)), 0o600))
	a := newClient(t, "-cluster.listen", "127.0.0.1:0", "-cluster.name", "a", "-cluster.key-file", keys,
		"-source", "/cam="+camera.URL()+"/live/clock#always")
	b := newClient(t, "-cluster.listen", "127.0.0.1:0", "-cluster.name", "b", "-cluster.key-file", keys,
		"-cluster.join", result[api.Cluster](a, "getCluster", "", "").Nodes[0].Address)
	proxytest.WaitFor(t, "b knows what a pulls", func() bool {
		return slices.ContainsFunc(result[api.Cluster](b, "getCluster", "", "").Nodes, func(n api.ClusterNode) bool {
			return n.Name == "a" && len(n.Pulls) == 1 && n.Pulls[0].Stream == "/cam" && n.Load.LiveStreams == 1
		})
	})
}

func TestErrorsAreProblemDetails(t *testing.T) {
	t.Parallel()
	c := newClient(t, "-admin.token", "t0ken", "-mode", "passthrough", "-passthrough.udp", "")
	f := func(status int, contentType, method, path string, header ...string) {
		t.Helper()
		res := c.send(method, path, "", header...)
		if got := res.Header.Get("Content-Type"); res.StatusCode != status || !strings.HasPrefix(got, contentType) {
			t.Errorf("%s %s: %d %s, want %d %s", method, path, res.StatusCode, got, status, contentType)
		}
	}
	const problem = "application/problem+json"
	f(401, problem, "GET", "/api/v1/streams", "Authorization", "")
	f(401, problem, "GET", "/api/v1/events", "Authorization", "Bearer wrong")
	f(403, problem, "POST", "/api/v1/source-tests", "Sec-Fetch-Site", "cross-site")
	f(403, problem, "GET", "/api/v1/previews/a", "Sec-Fetch-Site", "cross-site")
	f(403, problem, "GET", "/api/v1/previews/a", "Sec-Fetch-Site", "same-site")
	f(404, problem, "GET", "/api/v1/none")
	f(405, problem, "POST", "/api/v1/streams")
	f(409, problem, "GET", "/api/v1/cache")
	f(200, "application/json", "GET", "/api/v1/streams")
	f(404, "text/plain", "GET", "/admission/none")
	f(404, problem, "GET", "/admission/none", "Accept", "application/json")
	f(400, problem, "PATCH", "/api/v1/node")
	c.node.Admin.Drain()
	f(503, "text/plain", "GET", "/readyz", "Accept", "application/json")
}

func TestSourceTestsAreLimited(t *testing.T) {
	t.Parallel()
	c := newClient(t)
	silent, accepted := proxytest.Listen(t, "127.0.0.1")
	body := `{"url":"rtsp://` + silent + `/a"}`
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for range 4 {
		r := httptest.NewRequestWithContext(ctx, "POST", c.base+"/api/v1/source-tests", strings.NewReader(body))
		wg.Go(func() { c.node.Admin.ServeHTTP(httptest.NewRecorder(), r) })
		conn := <-accepted
		defer conn.Close()
	}
	c.do(429, "testSource", "", body)
}

// newIdleNode returns the admin API of a node with n idle sources. The node does not run.
func newIdleNode(t testing.TB, n int) http.Handler {
	c := edge.NewConfig("weir")
	proxytest.Must(t, c.Parse([]string{"-rtsp", "127.0.0.1:0", "-http", "", "-splitter.udp", "", "-passthrough.udp", "",
		"-admin", "127.0.0.1:0"}))
	for i := range n {
		c.Origins.Sources = append(c.Origins.Sources, fmt.Sprintf("/tv/%d=http://192.0.2.1/%[1]d.ts#probe=off", i))
	}
	node, err := edge.New(c, zap.NewNop(), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	return node.Admin
}

func listPage(t testing.TB, h http.Handler, query string) (page api.ListPage[api.Stream]) {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/api/v1/streams?"+query, nil))
	proxytest.Must(t, json.Unmarshal(w.Body.Bytes(), &page))
	return page
}

func TestPagesCoverAllStreams(t *testing.T) {
	h, seen := newIdleNode(t, 250), map[string]bool{}
	for page := listPage(t, h, ""); ; page = listPage(t, h, "cursor="+page.NextCursor) {
		for _, s := range page.Items {
			if seen[s.Path] || s.State != stream.Idle || page.Total != 250 {
				t.Fatalf("%+v of %d", s, page.Total)
			}
			seen[s.Path] = true
		}
		if page.NextCursor == "" {
			break
		}
	}
	if len(seen) != 250 {
		t.Errorf("%d streams, want 250", len(seen))
	}
}

func TestSortedPagesAreInNaturalOrder(t *testing.T) {
	h := newIdleNode(t, 120)
	for sort, want := range map[string][2]string{
		"path": {"/tv/9", "/tv/100"}, "-viewers": {"/tv/9", "/tv/100"}, "-path": {"/tv/110", "/tv/19"},
	} {
		first := listPage(t, h, "sort="+sort)
		second := listPage(t, h, "sort="+sort+"&cursor="+first.NextCursor)
		if got := [2]string{first.Items[9].Path, second.Items[0].Path}; got != want {
			t.Errorf("sort=%s: %v, want %v", sort, got, want)
		}
	}
}

func BenchmarkPageOf100000IdleStreams(b *testing.B) {
	h := newIdleNode(b, 100_000)
	cursor := listPage(b, h, "limit=10000").NextCursor
	b.ReportAllocs()
	for b.Loop() {
		listPage(b, h, "cursor="+cursor)
	}
}

func TestChannelListIsInTheAPI(t *testing.T) {
	t.Parallel()
	list := "#EXTINF:-1 tvg-id=one group-title=News,One HD\n" +
		"http://" + proxytest.ClosedAddr(t) + "/me/s3cret/1.ts\ns3cret\n"
	c := newClient(t, "-m3u", "/tv="+proxytest.File(t, "tv.m3u", []byte(list))+"#max=1")
	proxytest.WaitFor(t, "the list", func() bool {
		return bytes.Contains(c.do(200, "listChannelLists", "", ""),
			[]byte(`"channels":1,"filtered":0,"skipped":1,"skipped_lines":[{"line":3,"reason":"not a URL"}],"max":1`))
	})
	c.at("http://"+c.node.Front.HTTPAddr().String()).send("GET", "/tv/one-hd.ts", "", "Authorization", "")
	for _, id := range []string{"listStreams", "listSources"} {
		body := c.do(200, id, "", "")
		if !bytes.Contains(body, []byte(`"name":"One HD","group":"News","tvg_id":"one"`)) {
			t.Errorf("%s: %s", id, body)
		}
	}
}
