package admission

// Orders is the former name of [AdminState].
//
// Deprecated: Use [AdminState].
type Orders = AdminState

// Words is the former name of [StringList].
//
// Deprecated: Use [StringList].
type Words = StringList

// Orders calls [Gate.AdminState].
//
// Deprecated: Use [Gate.AdminState].
func (g *Gate) Orders() AdminState { return g.AdminState() }

// Obey calls [Gate.RestoreAdminState].
//
// Deprecated: Use [Gate.RestoreAdminState].
func (g *Gate) Obey(s AdminState) { g.RestoreAdminState(s) }

// Drains calls [Gate.IsDraining].
//
// Deprecated: Use [Gate.IsDraining].
func (g *Gate) Drains() bool { return g.IsDraining() }
