package api

import (
	"maps"
	"net/http"
	"slices"

	"weir/admission"
	"weir/admission/addresses"
	"weir/proxy/format/problem"
)

// A Block keeps a viewer that an operator has disconnected from its stream.
type Block = admission.BlockStatus

func blockKey(b Block) string { return b.Address + "\x00" + b.Path + "\x00" + b.User }

// listBlocks lists a block that several edges have once, with its latest end.
func (s *Server) listBlocks(r *http.Request) (ListPage[Block], error) {
	isWanted, err := addressFilter(r)
	if err != nil {
		return ListPage[Block]{}, err
	}
	lists, unreachable, err := askEdges(s, r, s.cfg.Gate.ListBlocks(), toAll(http.MethodGet, "/admission/blocks", nil))
	if err != nil {
		return ListPage[Block]{}, err
	}
	blocks := map[string]Block{}
	for _, list := range lists {
		for _, b := range list.Blocks {
			if isWanted(b.Address) && b.Until.After(blocks[blockKey(b)].Until) {
				blocks[blockKey(b)] = b
			}
		}
	}
	page, err := pageOf(r, slices.Collect(maps.Values(blocks)), blockKey)
	page.Unreachable = unreachable
	return page, err
}

// liftBlocks ends the blocks of an address or prefix at all edges.
func (s *Server) liftBlocks(r *http.Request) error {
	p, err := addresses.ParseBan(r.PathValue("addr"))
	if err != nil {
		return badRequest("%v", err)
	}
	s.cfg.Gate.LiftBlocks(p)
	for _, res := range s.callPeers(r, toAll(http.MethodDelete, "/admission/blocks/"+r.PathValue("addr"), nil)) {
		if res.Code != http.StatusNoContent {
			return problem.New(http.StatusBadGateway,
				"edge %s is unreachable, so a block lasts there until it expires", res.Edge)
		}
	}
	return nil
}
