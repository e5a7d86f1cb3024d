package proxy

import (
	"fmt"
	"testing"
)

func TestLabelValuesAreBounded(t *testing.T) {
	var n LabelLimiter
	for i := range MaxLabelValues {
		if got, want := n.Label(fmt.Sprintf("/live/%d", i)), fmt.Sprintf("/live/%d", i); got != want {
			t.Fatalf("Of(%q) = %q", want, got)
		}
	}
	if got := n.Label("/late"); got != OverflowLabel {
		t.Errorf("one too many is called %q, want %q", got, OverflowLabel)
	}
	if got := n.Label("/live/7"); got != "/live/7" {
		t.Errorf("/live/7 is called %q later, want its name", got)
	}
}

func TestRedactPath(t *testing.T) {
	f := func(path, want string) {
		t.Helper()
		if got := RedactPath(path); got != want {
			t.Errorf("RedactPath(%q) = %q, want %q", path, got, want)
		}
	}
	f("/live/clock", "/live/clock")
	f("/user=admin_password=s3cr_channel=1/main", "/user=…/main")
	f("/a/token=s3cr", "/a/token=…")
	f("/caf\xe9", "/caf\uFFFD")
}

func TestEndedNamesGiveTheirLabelsBack(t *testing.T) {
	var l LabelLimiter
	for i := range MaxLabelValues {
		l.Label(fmt.Sprintf("/live/%d", i))
	}
	l.Retain([]string{"/live/7", "/waiting"})
	for i := range MaxLabelValues - 1 {
		if name := fmt.Sprintf("/next/%d", i); l.Label(name) != name {
			t.Fatalf("%s has no label", name)
		}
	}
	if kept, late := l.Label("/live/7"), l.Label("/waiting"); kept != "/live/7" || late != OverflowLabel {
		t.Errorf("got %q and %q", kept, late)
	}
}
