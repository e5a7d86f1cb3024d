package proxy

import "testing"

func TestQueryFilter(t *testing.T) {
	f := func(list, query, want string) {
		t.Helper()
		if got := ParseQueryFilter(list, "token,utm_*").Strip(query); got != want {
			t.Errorf("%q without %q: %q, want %q", query, list, got, want)
		}
	}
	f("token", "channel=2&token=x&subtype=0", "channel=2&subtype=0")
	f("token", "token=x", "")
	f("token", "b=%2f&&a=1&A", "b=%2f&&a=1&A")
	f(" Token , x* ", "TOKEN&xyz=1&t%6fken=2&y", "y")
	f("+sid", "sid=1&token=2&utm_source=3&a", "a")
	f("sid,+x", "sid=1&token=2&x", "token=2")
	f("", "token=x", "token=x")
	f("token", "", "")
	f("token,utm_*", "tokens=1&toke=2&utm=3&UTM_=4", "tokens=1&toke=2&utm=3")
}

// Every blocking playlist request of LL-HLS passes through a filter.
func TestQueryFilterDoesNotAllocate(t *testing.T) {
	f := ParseQueryFilter("token,_hls_*", "")
	if n := testing.AllocsPerRun(100, func() { f.Strip("_HLS_msn=1&_HLS_part=2") }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}
