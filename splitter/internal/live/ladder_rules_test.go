package live_test

import (
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
)

func TestLadderRules(t *testing.T) {
	rules, err := live.ParseLadderRules(
		"/live/*=/live/*_{720,360} /live/door=/live/main,/cam/{a,b} /tv/*_abr=/tv/*,/tv/*_low")
	proxytest.Must(t, err)
	for path, want := range map[string]string{
		"/live/a": "/live/a_720 /live/a_360", "/live/door": "/live/main /cam/a /cam/b",
		"/tv/a_abr": "/tv/a /tv/a_low", "/tv/a_abr_abr": "", "/tv/a": "",
		"/live/a_720": "", "/live/main": "", "/live": "", "/other": "",
	} {
		if got := strings.Join(rules.Members(path), " "); got != want {
			t.Errorf("%s has the members %q, want %q", path, got, want)
		}
	}
}

func TestLaddersOf(t *testing.T) {
	rules, err := live.ParseLadderRules("/live/*=/live/*_{720,360} /live/door=/main,/live/a_360")
	proxytest.Must(t, err)
	for path, want := range map[string]string{
		"/live/a_720": "/live/a", "/live/a_360": "/live/door /live/a", "/main": "/live/door",
		"/live/door_720": "", "/live/a_720_720": "", "/live/a": "",
	} {
		if got := strings.Join(rules.LaddersOf(path), " "); got != want {
			t.Errorf("%s is a member of %q, want %q", path, got, want)
		}
	}
}

func TestInvalidLadderRules(t *testing.T) {
	for list, want := range map[string]string{
		"/a":                         "2 to 9 members",
		"/a=/b":                      "2 to 9 members",
		"/a=/b{0,1,2,3,4,5,6,7,8,9}": "2 to 9 members",
		"/a=/a,/b":                   "its own member",
		"/a=/b,/b/":                  "/b is given twice",
		"/a=/b,/c /a=/d,/e":          "path is given twice",
		"/a=/b,/c /d=/a,/e":          "/a is a ladder",
		"/d=/a,/e /a=/b,/c":          "/a is a ladder",
		"/*=/*_{1,2} /a_1=/b,/c":     "/a_1 is a ladder",
		"/a/*=/b,/c":                 "have a *",
		"/a=/b{1,2":                  "expected paths",
		"/a=rtsp://cam/1,/b":         "expected paths",
	} {
		if _, err := live.ParseLadderRules(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}

func FuzzLadderRules(f *testing.F) {
	f.Add("/live/*=/live/*_{720,360} /a=/b,/c", "/live/a")
	f.Fuzz(func(t *testing.T, list, path string) {
		rules, _ := live.ParseLadderRules(list)
		for _, m := range rules.Members(path) {
			if rules.Members(m) != nil {
				t.Errorf("the member %s is a ladder", m)
			}
		}
	})
}
