//go:build e2e

package edge

import (
	"flag"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/config/pathrule"
	"weir/proxy/config/source"
	"weir/proxy/proxytest"
)

// validConfig parses a configuration that must have no errors.
func validConfig(t *testing.T, text string) *Config {
	t.Helper()
	c, err := parseConfigText(t, text)
	if errs := c.allErrors(err); errs != nil {
		t.Fatalf("%s\n%q", text, errs)
	}
	return c
}

func TestStructuredSources(t *testing.T) {
	f := func(text string, want ...string) {
		t.Helper()
		if got := validConfig(t, text).Origins.Sources; !slices.Equal(got, want) {
			t.Errorf("%s\ngot  %q\nwant %q", text, got, want)
		}
	}
	f("source:\n  /a: rtsp://a/1#always\n  b: rtsp://b", "/a=rtsp://a/1#always", "/b=rtsp://b")
	f("source:\n  /a: rtsp://a\nsplitter:\n  linger: 1s", "/a=rtsp://a")
	f("source:\n- /a=rtsp://a\n- /b: rtsp://b\n- {path: /c, url: rtsp://c, always: yes}",
		"/a=rtsp://a", "/b=rtsp://b", "/c=rtsp://c#always")
	f("source: {/a: {url: rtsp://a#max=2, always: off, name: ~, backups: []}}", "/a=rtsp://a#max=2")
	f("source: {/a: [rtsp://a, udp://@:5004]}", "/a=rtsp://a#backup=udp:%2F%2F%40:5004")
	f("source: {/a: {backups: rtsp://c, url: [rtsp://a, rtsp://b]}}",
		"/a=rtsp://a#backup=rtsp:%2F%2Fb,backup=rtsp:%2F%2Fc")
	f("source: {/a: {url: rtsp://a, username: 'u:', password: 'p@#/ %:'}}", "/a=rtsp://u%3A:p%40%23%2F%20%25:@a")
	f("source: {/a: {url: rtsp://u:old@a, password: 0123}}", "/a=rtsp://u:0123@a")
	f("source: {/a: {url: http://a, header: ['A: b', C: d]}}", "/a=http://a#header=A:%20b,header=C:%20d")
	f("x-cam: &cam {always: true, max: 1}\nsource: {/a: {<<: *cam, url: rtsp://a, max: 2}}", "/a=rtsp://a#max=2,always")
	f("source: {/front door: rtsp://a/b c, /a%20b: rtsp://a, /1=100%: rtsp://a}",
		"/front%20door=rtsp://a/b%20c", "/a%20b=rtsp://a", "/1%3D100%25=rtsp://a")
	f("source: /front door=rtsp://a /b=rtsp://b", "/front door=rtsp://a", "/b=rtsp://b")
}

// The keys of a source are those of the admin API, and each arrives in its field.
func TestStructuredSourceHasEveryField(t *testing.T) {
	const fingerprint = "abababababababababababababababababababababababababababababababab"
	c := validConfig(t, `
source:
  /tv/one:
    url: https://a/one.ts
    name: "One, #1 @ home"
    logo: https://a/one.png?size=2
    group: News
    tvg_id: one.example
    lang: de
    audio: [1:en, 2:ger]
    captions: CC3:es
    always: true
    max: 3
    program: 5
    probe: off
    fingerprint: `+fingerprint+`
    headers: {Referer: "https://a/,b"}
    backups:
      - {url: "rtsp://u:p%40@b/1", transport: udp}
      - {url: "udp://@239.1.1.1:5004", interface: lo}
      - {url: "rtmp://c/live/a", page_url: "https://a/?x=1,2", swf_url: "https://a/a.swf"}
`)
	want := source.Config{
		TrackOptions: source.TrackOptions{Lang: "de", Audio: []string{"1:en", "2:ger"}, Captions: []string{"CC3:es"}},
		Endpoint: source.Endpoint{
			URL: "https://a/one.ts", Max: 3, Program: 5, Probe: "off", Fingerprint: fingerprint,
			Headers: []string{"Referer: https://a/,b"},
		},
		Metadata: source.Metadata{
			Name: "One, #1 @ home", Logo: "https://a/one.png?size=2", Group: "News", TVGID: "one.example",
		},
		Always: true,
		Backups: []source.Endpoint{
			{URL: "rtsp://u:p%40@b/1", Transport: "udp"}, {URL: "udp://@239.1.1.1:5004", Interface: "lo"},
			{URL: "rtmp://c/live/a", PageURL: "https://a/?x=1,2", SWFURL: "https://a/a.swf"},
		},
	}
	if got := source.Parse(strings.TrimPrefix(c.Origins.Sources[0], "/tv/one=")); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	keys := []string{"url"}
	for _, f := range NewConfig("weir").Schemas["source"].Fields {
		keys = append(keys, f.Key)
	}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[source.Config]()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); !f.Anonymous && !slices.Contains(keys, name) {
			t.Errorf("YAML lacks the key %s", name)
		}
	}
}

func TestStructuredOrigins(t *testing.T) {
	f := func(text, balance string, want ...string) {
		t.Helper()
		if got := validConfig(t, text).Origins; !slices.Equal(got.Origins, want) || got.Balance != balance {
			t.Errorf("%s\ngot %q and %s, want %q and %s", text, got.Origins, got.Balance, want, balance)
		}
	}
	f("origin:\n- url: http://a\n  weight: 2\n  paths: [/a/, /b c/]\n- rtsp://b", "p2c",
		"http://a#weight=2,path=%2Fa%2F,path=%2Fb%20c%2F", "rtsp://b")
	f("origin: {balance: hash}", "hash")
	f("origin: [http://a, {balance: hash}, {url: http://b}]", "hash", "http://a", "http://b")
}

func TestStructuredLadders(t *testing.T) {
	c := validConfig(t, "abr:\n  /a: [/b, /c]\n  /d: {members: [/e, /f]}\n  /live/*: /live/*_{720,360}")
	if got, want := c.Flags.Lookup("abr").Value.String(), "/a=/b,/c /d=/e,/f /live/%2A=/live/*_{720,360}"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestStructuredVODAndPushes(t *testing.T) {
	list := proxytest.File(t, "My Channel.yaml", []byte("- /vod/clip\n"))
	c := validConfig(t, `
vod:
  memory: 1GiB
  /vod/*: http://a/My Videos/*_{720,1080}.mp4
  /my show: {url: http://a/show.mp4, mode: near, every: 2m, username: u, password: p@}
channel:
  - /tv/my one: `+list+`
  - /tv/two=`+list+` /tv/my three=`+list+`
  - /tv/four: [/vod/a b, /vod/c, /vod/c]
  - {path: /tv/five, assets: /vod/c}
push:
  - /my cam: {url: rtp://239.1.1.1:5004, name: "A, B", ttl: 4, plain: true, silent: no}
  - /my tv=udp://239.1.1.2:5004#name=My TV
`)
	f := func(got []string, want ...string) {
		t.Helper()
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	f(c.vod.Mounts, "/vod/*=http://a/My%20Videos/*_{720,1080}.mp4",
		"/my show=http://u:p%40@a/show.mp4#mode=near,every=2m")
	f(c.vod.Channels, "/tv/my one="+list, "/tv/two="+list, "/tv/my three="+list,
		"/tv/four=#asset=%2Fvod%2Fa%20b,asset=%2Fvod%2Fc,asset=%2Fvod%2Fc", "/tv/five=#asset=%2Fvod%2Fc")
	f([]string{c.Flags.Lookup("push").Value.String()},
		"/my%20cam=rtp://239.1.1.1:5004#name=A%2C%20B,ttl=4,plain /my tv=udp://239.1.1.2:5004#name=My TV")
	if c.vod.Memory != 1<<30 {
		t.Errorf("vod.memory is %v", c.vod.Memory)
	}
}

// Each mistake gives one error, with its line and without secrets.
func TestStructuredErrors(t *testing.T) {
	t.Setenv("SECRET", "hush")
	f := func(text, want string) {
		t.Helper()
		c, err := parseConfigText(t, text)
		got := c.allErrors(err)
		if len(got) != 1 || !strings.Contains(got[0], want) || strings.Contains(got[0], "hush") {
			t.Errorf("%s\ngot  %q\nwant %q", text, got, want)
		}
	}
	const cam = "source:\n  /ok: rtsp://ok\n  /a:\n    url: rtsp://u:hush@a\n    "
	f(cam+"trasport: udp", `line 5: source: unknown key "trasport": did you mean transport?`)
	f(cam+"rtspTransport: udp", `line 5: source: unknown key "rtspTransport": did you mean transport?`)
	f(cam+"record: yes", `line 5: source: unknown key "record"; the keys are url, username`)
	f(cam+"rtsp://u:hush@b: 1", "line 5: source: unknown key; the keys are")
	f(cam+"always: maybe", "line 5: source: always must be true or false")
	f(cam+"password: {hush}", "line 5: source: password takes one value")
	f(cam+"password: !hush", "line 5: source: a value that begins with ! must be quoted")
	f(cam+"password: ${UNSET_VARIABLE}", "line 5: source: ${UNSET_VARIABLE}: the environment variable is not set")
	f(cam+"password: ${file:/no/such}", "line 5: source: ${file:/no/such}: ")
	f(cam+"password: a${hush", "line 5: source: ${ must begin ${NAME} or ${file:PATH}; write $${")
	f(cam+"url: rtsp://b", "line 5: source: url is given twice")
	f(cam+"name: A\n    max: 0", "line 6: -source /a=rtsp://a: max: must be a number")
	f(cam+"name: \"A\\nB\"", "line 5: -source /a=rtsp://a: name: must be one line")
	f(cam+"ca: /no/${SECRET}\n", "/no/${SECRET}")
	f(cam+"backups:\n    - rtsp://b\n    - ftp://u:hush@c", "line 7: -source /a=rtsp://a: backup 2: must begin with")
	f(cam+"backups:\n    - url: http://b\n      transport: udp",
		"line 7: -source /a=rtsp://a: backup 1: transport: only")
	f(cam+"lang: german\n", "lang: the language must be a tag or an ISO 639 code")
	f(cam+"audio: es\n", "audio: must be the number of an audio track")
	f(cam+"audio: 0:es\n", "audio: must be the number of an audio track")
	f(cam+"audio: 2:und\n", "audio: the language must be")
	f(cam+"captions: CC5:es\n", "captions: must be CC1 to CC4")
	f(cam+"backups: [{url: rtsp://b, name: B}]", `line 5: source: unknown key "name"`)
	f(cam+"backups: [rtsp://b#always]",
		"line 5: -source /a=rtsp://a: backup 1: always: only valid for the source itself")
	f(cam+"backups: ["+strings.Repeat("rtsp://b,", 16)+"]", "backup: a source can have at most 15")
	f(cam+"max: 1\n  /a: rtsp://b", "line 6: -source /a=rtsp://b: the path is given twice")
	f("source:\n  /a:\n    source: rtsp://a", `line 3: source: unknown key "source": did you mean url?`)
	f("source:\n  /a:\n    name: A", "line 2: source: url is missing")
	f("source:\n  /a:", "line 2: source: url is missing")
	f("source:\n  url: rtsp://a", "line 2: source: path is missing")
	f("source:\n  transport: udp", `line 2: source is a map; write each entry as "/PATH: URL"`)
	f("source:\n  file: a", `line 2: unknown option "source.file": did you mean source-file`)
	f("sources:\n  /a: rtsp://u:hush@a\n  /b: {url: rtsp://b}", `line 2: unknown option "sources": did you mean source`)
	f("/a: rtsp://u:hush@a", `line 1: the paths of cameras belong under "source:"`)
	f("source: {/a: rtsp://u:${SECRET}@a}", "quote a value that contains ${")
	f("origin:\n  url: http://a", `line 2: origin is a list; begin each entry with "- url: "`)
	f("origin:\n- uri: http://a", `line 2: origin: unknown key "uri": did you mean url?`)
	f("origin:\n- http://a\n- url: http://b\n  weight: 0", "line 4: -origin http://b: weight: must be")
	f("origin:\n  balanse: hash", `line 2: unknown option "origin.balanse": did you mean origin.balance?`)
	f("vod:\n  memroy: 1GiB", `line 2: unknown option "vod.memroy": did you mean vod.memory?`)
	f("vod:\n  /a=b: http://a/b.mp4", "line 2: vod: the path must not contain =")
	f("push:\n  /a: udp://239.1.1.1:5004\n  /b:\n    url: udp://239.1.1.2:5004\n    ttl: many", "line 5: -push /b=")
	f("abr:\n  /a: [/b, /c]\n  /d: [/e]", "line 3: -abr /d=/e: expected a path and 2 to 9 members")
	f("source:\n  /a: rtsp://cam/1\nabr:\n  /a: [/b, /c]", "line 4: -abr /a=...: a source has this path")
	f("expand: maybe", "line 1: expand must be true or false")
	f("expand: true\nadmin.token: ${UNSET_VARIABLE}", "line 2: admin.token: ${UNSET_VARIABLE}: the environment")
	f("expand: true\nlog.format: ${SECRET}", `line 2: -log.format "${SECRET}"`)
	f("logLevel: info\nrtsp: yes\npaths:\n  all_others:", `line 1: "logLevel" is a MediaMTX key`)
	f("rtsp: no\npaths:\n  cam:\n    source: rtsp://u:hush@a", "docs/migrate/mediamtx.md")
	f("api:\n  listen: :1984\nstreams:\n  a: [rtsp://u:hush@a, 'ffmpeg:a']", "docs/migrate/go2rtc.md")
}

func TestReferences(t *testing.T) {
	const secret = "p@ss #/?%&+:${x},always"
	t.Setenv("SECRET", secret)
	t.Setenv("URL", "rtsp://u:p%40@a/1")
	t.Setenv("EMPTY", "")
	file := proxytest.File(t, "my secret", []byte(secret+"\r\n"))
	parse := func(text string) (source.Config, *url.URL) {
		t.Helper()
		_, target, _ := strings.Cut(validConfig(t, text).Origins.Sources[0], "=")
		c := source.Parse(target)
		u, err := url.Parse(c.URL)
		proxytest.Must(t, err)
		return c, u
	}
	password := func(text, want string) {
		t.Helper()
		if c, u := parse(text); u.User.String() != url.UserPassword("u", want).String() || u.Host != "a" || c.Always {
			t.Errorf("%s\ngot %+v, want the password %q", text, c, want)
		}
	}
	password("source:\n  /a: rtsp://u:${SECRET}@a", secret)
	password("source:\n  /a: rtsp://u:${file:"+file+"}@a", secret)
	password("source:\n  /a: rtsp://${EMPTY:-u}:${SECRET:-no}@${EMPTY:-a}", secret)
	password("source:\n  /a: ${URL}", "p@")
	password("source:\n  /a:\n    url: rtsp://u@a\n    password: ${SECRET}", secret)
	password("source:\n  /a:\n    url: rtsp://u@a\n    password: $$ $${SECRET}", "$$ ${SECRET}")
	password("source: /a=rtsp://u:${SECRET}@a", secret) // literally, it is not a URL
	password("expand: true\nsource: /a=${URL}", "p@")
	c, u := parse("source:\n  /a: 'http://a/?b=c&key=${SECRET}#header=K: ${SECRET}'")
	if u.Query().Get("key") != secret || !slices.Equal(c.Headers, []string{"K: " + secret}) {
		t.Errorf("got %+v", c)
	}
	if validConfig(t, "admin.token: ${SECRET}\nexpand: yes").Flags.Lookup("admin.token").Value.String() != secret {
		t.Error("admin.token is not expanded")
	}
	if _, err := parseConfigText(t, "source:\n  /a: ${UNSET_VARIABLE}", "-source", "/b=rtsp://b"); err != nil {
		t.Errorf("a value that the command line overrides: %v", err)
	}
}

// Without the expand key, a "${" is literal, unless it is in a secret of the edge.
func TestLiteralReferences(t *testing.T) {
	t.Setenv("X", "expanded")
	const text = "admission.realm: a${X}\nsource: /a=http://a/${X}?u=http://u:${X}@b#header=K:$${X}\n" +
		"vod: /v=http://u:${X}@a/v.mp4\n"
	for extra, warnings := range map[string]int{"": 3, "expand: false": 0} {
		c := validConfig(t, text+extra)
		got := fmt.Sprintf("admission.realm: %s\nsource: %s\nvod: %s\n", c.Flags.Lookup("admission.realm").Value,
			c.Origins.Sources[0], c.vod.Mounts[0])
		if got != text || len(c.Ignored) != warnings {
			t.Errorf("%q: got\n%swith the warnings %q", extra, got, c.Ignored)
		}
	}
}

func TestSampleConfigurationHasValidExamples(t *testing.T) {
	t.Setenv("CAM_PASSWORD", "hush")
	sample := CommentedConfig(NewConfig("weir").Flags)
	c := validConfig(t, strings.ReplaceAll(sample, "\n#   ", "\n"))
	if len(c.Origins.Sources) != 2 || len(c.Origins.Origins) != 1 || len(c.vod.Mounts) != 1 {
		t.Errorf("sources %q, origins %q, VOD %q", c.Origins.Sources, c.Origins.Origins, c.vod.Mounts)
	}
}

func TestStructuredChannelLists(t *testing.T) {
	t.Setenv("TV_PASSWORD", "s3cret")
	got := *validConfig(t, `
m3u:
  /a: http://a/list.m3u
  /my tv:
    url: http://b/get.php?password=${TV_PASSWORD}
    groups: [News, "Film, TV"]
    max: 1
    reload: 6h
    headers: {User-Agent: Box}
`).lists
	want := []string{"/a=http://a/list.m3u",
		"/my%20tv=http://b/get.php?password=s3cret#" +
			"group=News,group=Film%2C%20TV,max=1,reload=6h,header=User-Agent:%20Box"}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestPublishAsAMap(t *testing.T) {
	c := validConfig(t, "publish:\n  /a/:\n  /b/: {fallback: /slate}\n  /c/: {}")
	want := []string{"/a/", "/b/#fallback=/slate", "/c/"}
	if got := strings.Fields(c.Flags.Lookup("publish").Value.String()); !slices.Equal(got, want) {
		t.Errorf("-publish is %q, want %q", got, want)
	}
}

func TestEveryKeyTakesAPathWithASpace(t *testing.T) {
	inDirWithFiles(t)
	for flag, entry := range map[string]string{
		"source":              "PATH: rtsp://h/a",
		"vod":                 "PATH: {url: 'http://h/a.mp4', subtitles: [en+de, pt br]}",
		"channel":             "PATH: [/vod/my film]",
		"push":                "PATH: rtmp://h/app/key",
		"m3u":                 "PATH: http://h/list",
		"abr":                 "PATH: [PATH hi, PATH lo]",
		"publish":             "PATH: {fallback: /vod/my slate}",
		"timeshift":           "PATH: 1h",
		"timeshift.export":    "PATH: my events",
		"front.poster":        "PATH: a file",
		"srt.passphrase":      "PATH: 01234 56789",
		"admission.anonymous": "- PATH",
	} {
		text := "timeshift.dir: dir\n" + flag + ":\n"
		for _, path := range []string{"/cam/back yard", "/cam/front door"} {
			text += "  " + strings.ReplaceAll(entry, "PATH", path) + "\n"
		}
		if flag == "timeshift.export" {
			text += "timeshift: {/cam/: 1h}"
		}
		shown, _ := url.PathUnescape(validConfig(t, text).Flags.Lookup(flag).Value.String())
		if !strings.Contains(shown, "/cam/back yard") || !strings.Contains(shown, "/cam/front door") {
			t.Errorf("-%s is %s", flag, shown)
		}
	}
}

func TestEveryOptionHasAYAMLKey(t *testing.T) {
	c := NewConfig("weir")
	c.Flags.VisitAll(func(f *flag.Flag) {
		value, ok := f.Value.(pathrule.Flag)
		if !ok {
			return
		}
		for _, o := range value.Options() {
			isOption := func(field cli.SchemaField) bool { return field.Option == o.Name }
			if s := c.Schemas[f.Name]; s == nil || !slices.ContainsFunc(s.Fields, isOption) {
				t.Errorf("-%s: the option %s has no YAML key", f.Name, o.Name)
			}
		}
	})
}
