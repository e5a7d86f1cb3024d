package cluster

import (
	"strings"
	"testing"
	"time"
)

func TestOnlyCrashedEdgesHaveAlerts(t *testing.T) {
	now := time.Now()
	edge := func(name string, state State, age time.Duration) Node {
		return Node{Identity: Identity{Name: name, Role: Edge}, State: state, Since: now.Add(-age), Bye: name == "bye"}
	}
	all := crashAlerts([]Node{
		edge("lost", Left, time.Minute), edge("bye", Left, time.Minute), edge("recent", Left, time.Second),
		edge("old", Left, 2*time.Hour), edge("back", Left, time.Minute), edge("back", Alive, time.Minute),
	}, now)
	if len(all) != 1 || all[0].Edge != "lost" || !strings.HasPrefix(all[0].Message, "edge lost ") {
		t.Errorf("got %+v", all)
	}
}
