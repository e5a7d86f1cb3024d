package media

import (
	"slices"
	"testing"
)

func TestSelectMainOrdersTheOthers(t *testing.T) {
	kinds := map[byte]Kind{'v': Video, 'a': Audio, 't': Text}
	main, others := SelectMain([]string{"a2", "v1", "t0", "a1 first", "v0", "a1 second"},
		func(s string) Kind { return kinds[s[0]] }, func(s string) int { return int(s[1]) })
	if !slices.Equal(main, []string{"v0", "a1 first"}) || !slices.Equal(others, []string{"v1", "a1 second", "a2"}) {
		t.Errorf("selected %q, and left %q", main, others)
	}
}
