package source

import (
	"reflect"
	"strings"
	"testing"
)

func TestTarget(t *testing.T) {
	f := func(c Config, want string) {
		t.Helper()
		if got := c.Target(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	f(Config{Endpoint: Endpoint{URL: "rtsp://cam/1"}}, "rtsp://cam/1")
	f(Config{Endpoint: Endpoint{URL: "rtsp://cam/1#always", Max: 2}, Always: true}, "rtsp://cam/1#always,max=2")
	f(Config{
		Endpoint: Endpoint{URL: "rtsp://cam/1"}, Metadata: Metadata{Name: "Door, #1"},
		Backups: []Endpoint{{URL: "rtsp://u:p%40@b", Transport: "udp"}},
	}, "rtsp://cam/1#name=Door%2C%20%231,backup=rtsp:%2F%2Fu:p%2540%40b%23transport=udp")
}

// Whatever a field contains, it stays within that field, and the target stays one word.
func FuzzParse(f *testing.F) {
	f.Add("a,always #@%\n\xff")
	f.Fuzz(func(t *testing.T, s string) {
		Parse(s)
		e := Endpoint{"rtsp://u:p%40@cam", s, 1, 2, 3, s, s, s, s, []string{s, "A: b"}, s, s, true}
		want := Config{Endpoint: e, Metadata: Metadata{s, s, s, s}, Backups: []Endpoint{e, {URL: "udp://@:5004"}}}
		target := want.Target()
		if got := Parse(target); !reflect.DeepEqual(got, want) || len(strings.Fields(target)) != 1 {
			t.Errorf("%s: got %+v", target, got)
		}
	})
}
