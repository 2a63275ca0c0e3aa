package check

import "trivet/jepsen-lite/history"

// InitialStock is the quantity that each item starts with.
const InitialStock = 100

// Purchase takes a quantity from an item's stock and records an order, in one transaction.
type Purchase struct {
	Item     int64 `json:"item"`
	Order    int64 `json:"order"`
	Quantity int64 `json:"quantity"`
}

// Shelf is a read of an item and its orders at one revision.
type Shelf struct {
	Item  int64 `json:"item"`
	Stock int64 `json:"stock"`
	// Orders holds the quantities by order.
	Orders map[int64]int64 `json:"orders"`
}

// Stock checks that no item is oversold, that stock and orders always add up, and that exactly the
// successful purchases have orders.
func Stock(calls []history.Call) *Result {
	r := NewResult("stock: never oversold")
	purchases := map[int64][]*history.Call{}
	for i, c := range calls {
		if in, ok := c.In.(Purchase); ok {
			purchases[in.Item] = append(purchases[in.Item], &calls[i])
		}
	}
	for _, read := range calls {
		shelf, ok := read.Out.(Shelf)
		if !ok {
			continue
		}
		sold := int64(0)
		for _, quantity := range shelf.Orders {
			sold += quantity
		}
		if shelf.Stock < 0 || shelf.Stock+sold != InitialStock {
			r.violated("the read at %s on %s shows %d of item %d in stock and %d sold, of %d", at(read.Invoked), read.Node, shelf.Stock, shelf.Item, sold, InitialStock)
		}
		for _, c := range purchases[shelf.Item] {
			in := c.In.(Purchase)
			if _, found := shelf.Orders[in.Order]; found && c.Type == history.Fail || !found && c.Before(&read) {
				r.violated("order %d ended as %s, but the read at %s on %s contradicts that", in.Order, c.Type, at(read.Invoked), read.Node)
			}
		}
	}
	r.figure("items", len(purchases))
	return r
}
