package httprule

import "testing"

func TestLimitOf(t *testing.T) {
	s := flatSet(t, "/#rate=10/s /*.{ts,m4s}#rate=5/s /free/#rate=off /other/#rate=10/s")
	if *s.LimitOf("/a.ts") != *s.LimitOf("/b/c.m4s") || *s.LimitOf("/a") == *s.LimitOf("/other/a") {
		t.Error("each rule as written must count its own requests")
	}
	if l := s.LimitOf("/free/a.ts"); l != nil {
		t.Errorf("off leaves %+v", l)
	}
	if n := testing.AllocsPerRun(10, func() { s.LimitOf("/a.ts") }); n > 0 {
		t.Errorf("%v allocations", n)
	}
	for _, options := range []string{"rate=10", "rate=0/s", "rate=10r/s", "rate=1.5/s", "burst=5", "rate=off,burst=5"} {
		if new(Set).Set("/#"+options) == nil {
			t.Errorf("%s is accepted", options)
		}
	}
}

func TestRedactTokens(t *testing.T) {
	if got := RedactTokens("/live/eyJhbGci.eyJzdWIi.c2ln/a.ts"); got != "/live/…/a.ts" {
		t.Errorf("a JWT becomes %s", got)
	}
	for path, want := range map[string]string{
		"/pub/token=abc/a.ts": "/pub/token=…/a.ts", "/hdnts=exp=1~hmac=2/a": "/hdnts=…/a",
		"/user=me&password=x&channel=1": "/user=me&password=…&channel=1", "/Fragments(video=1)": "/Fragments(video=1)",
	} {
		if got := RedactTokens(path); got != want {
			t.Errorf("%s becomes %s", path, got)
		}
	}
}
