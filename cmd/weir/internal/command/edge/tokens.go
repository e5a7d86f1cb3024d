package edge

import (
	"encoding/json"
	"fmt"
	"strings"

	"go.uber.org/zap"

	"weir/admission"
	"weir/cmd/weir/internal/node/replicated"
	"weir/cmd/weir/internal/node/state"
)

// tokenKeyPrefix, the ID and whether it is revoked are the key of a record in the cluster's shared state. A revocation
// has its own key, so that no write can replace it.
const tokenKeyPrefix = "token "

// A tokenSet holds token records by ID. Its JSON form is stored, and shared with other releases.
type tokenSet = map[string]admission.TokenRecord

// syncTokens follows each change of the token records.
func (n *Node) syncTokens() error {
	return syncMap(n, n.admission.Tokens, mergeTokensRequest, state.Tokens)
}

// recordToken puts a record into effect in all processes of this node and at all edges, and stores it.
func (n *Node) recordToken(r admission.TokenRecord) error {
	n.admission.MergeTokens(tokenSet{r.ID: r})
	n.log.Info("token recorded", zap.String("id", r.ID), zap.String("path", r.Path), zap.Bool("revoked", r.Revoked))
	storeErr := n.syncTokens()
	if n.shared != nil {
		value, _ := json.Marshal(r) // a claim's expiry is a valid JSON time
		key := fmt.Sprintf("%s%s %t", tokenKeyPrefix, r.ID, r.Revoked)
		if err := n.shared.Set(key, string(value), r.Until); err != nil {
			return sourceProblem(err)
		}
	}
	return storeErr
}

// applySharedTokens merges the token records among the changed entries.
func (n *Node) applySharedTokens(changed []replicated.Entry) {
	tokens := tokenSet{}
	for _, e := range changed {
		var r admission.TokenRecord
		isRecord := strings.HasPrefix(e.Key, tokenKeyPrefix) && json.Unmarshal([]byte(e.Value), &r) == nil
		if isRecord && !tokens[r.ID].Revoked {
			tokens[r.ID] = r
		}
	}
	if len(tokens) == 0 {
		return
	}
	n.admission.MergeTokens(tokens)
	if err := n.syncTokens(); err != nil {
		n.log.Warn("cannot store the token records of this edge", zap.Error(err))
	}
}
