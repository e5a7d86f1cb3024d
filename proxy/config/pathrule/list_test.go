package pathrule

import (
	"reflect"
	"strings"
	"testing"
)

func TestSplitEntries(t *testing.T) {
	f := func(want ...string) {
		t.Helper()
		for _, separator := range []string{" ", "\n", " \t "} {
			if got := SplitEntries(strings.Join(want, separator) + separator); !reflect.DeepEqual(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		}
	}
	f()
	f("/a=a.yaml", "/b=/etc/b.yaml")
	f("/tv/My One=/My Media/one.yaml", "/tv/My Two=My /two.yaml")
	f("/a b=udp://239.1.1.1:5004#name=My TV,ttl=2", "c=udp://239.1.1.2:5004")
	f("no entry")
}
