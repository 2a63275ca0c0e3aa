package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"trivet/client"
)

// What is kept, all of it in the cluster:
//
//	carts/<cart>      a Cart, as JSON
//	orders/<number>   an Order, as JSON
//	limits/<item>     how much of an item a cart may hold, a number
//	next-order        the number of the last order, a counter
const (
	cartPrefix  = "carts/"
	orderPrefix = "orders/"
	limitPrefix = "limits/"
	orderNumber = "next-order"
)

// Cart holds the quantity of each item that a customer has selected.
type Cart struct {
	Items map[string]int `json:"items"`
	// Recent is the idempotency keys of the last changes, where the cart has an owner.
	Recent []string `json:"recent,omitempty"`
	// Writer and Token identify the instance and ownership of the last write, for checking the history.
	Writer string `json:"writer,omitempty"`
	Token  uint64 `json:"token,omitempty"`
}

// shown is the cart as callers see it.
func (c Cart) shown() Cart {
	if c.Items == nil {
		return Cart{Items: map[string]int{}}
	}
	return Cart{Items: c.Items}
}

// Order is a cart that was checked out.
type Order struct {
	Number int64          `json:"number"`
	Cart   string         `json:"cart"`
	Items  map[string]int `json:"items"`
}

const maxQuantity = 1000

// service handles requests. It has nothing that another instance would miss.
type service struct {
	store  *client.Client
	carts  client.View[Cart]
	limits *limits
	// owned is the carts that this instance owns, where it is in a pool.
	owned *owned
	// stopping is closed when the instance should get no more requests.
	stopping <-chan struct{}
}

func newService(store *client.Client, stopping <-chan struct{}) *service {
	return &service{store, client.JSON[Cart](store, cartPrefix), newLimits(store), newOwned(store), stopping}
}

func (s *service) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /carts/{cart}", s.getCart)
	mux.HandleFunc("PUT /carts/{cart}/items/{item}", s.setQuantity)
	mux.HandleFunc("POST /carts/{cart}/items/{item}", s.addQuantity)
	mux.HandleFunc("DELETE /carts/{cart}/items/{item}", s.deleteItem)
	mux.HandleFunc("POST /carts/{cart}/checkout", s.checkout)
	mux.HandleFunc("GET /orders/{number}", s.getOrder)
	mux.HandleFunc("PUT /limits/{item}", s.setLimit)
	mux.HandleFunc("GET /healthz", s.healthz)
	return mux
}

func (s *service) getCart(w http.ResponseWriter, r *http.Request) {
	if own := client.OwnershipOf(r.Context()); own != nil {
		cart, err := s.owned.get(r.Context(), own, r.PathValue("cart"))
		reply(w, cart, err)
		return
	}
	cart, _, err := s.load(r.Context(), r.PathValue("cart"))
	reply(w, cart.shown(), err)
}

// setQuantity sets how many of the item there are: ?quantity=3.
func (s *service) setQuantity(w http.ResponseWriter, r *http.Request) {
	quantity, err := strconv.Atoi(r.URL.Query().Get("quantity"))
	if err != nil {
		fail(w, http.StatusBadRequest, "quantity is required, as in ?quantity=3")
		return
	}
	s.change(w, r, func(int) int { return quantity })
}

// addQuantity adds to how many there are, or takes away: ?add=-1.
func (s *service) addQuantity(w http.ResponseWriter, r *http.Request) {
	add, err := strconv.Atoi(r.URL.Query().Get("add"))
	if err != nil || add < -maxQuantity || add > maxQuantity {
		fail(w, http.StatusBadRequest, fmt.Sprintf("add must be between %d and %d, as in ?add=1", -maxQuantity, maxQuantity))
		return
	}
	s.change(w, r, func(had int) int { return had + add })
}

func (s *service) deleteItem(w http.ResponseWriter, r *http.Request) {
	s.change(w, r, func(int) int { return 0 })
}

// change changes the quantity of the item that the request names, and replies with the cart as it is then.
//
// Two instances may do this to one cart at the same time. Update reads the cart, has it changed, and writes it
// back on the condition that it is still at the revision that was read; of two such writes one succeeds, and
// the other starts again from what the first one left. So no change is lost. And none is made twice: the client
// retries a write whose response was lost under its original identity.
func (s *service) change(w http.ResponseWriter, r *http.Request, to func(had int) int) {
	item := r.PathValue("item")
	most, err := s.limits.of(r.Context(), item)
	if err != nil {
		reply(w, nil, err)
		return
	}
	change := func(cart *Cart, _ bool) error {
		if cart.Items == nil {
			cart.Items = map[string]int{}
		}
		switch n := to(cart.Items[item]); {
		case n < 0 || (n > most && n > cart.Items[item]):
			return quantityError(fmt.Sprintf("the quantity would be %d, and may be 0 to %d", n, most))
		case n == 0:
			delete(cart.Items, item)
		default:
			cart.Items[item] = n
		}
		return nil
	}
	if own := client.OwnershipOf(r.Context()); own != nil {
		// Nobody else changes the cart: see owned.
		cart, err := s.owned.change(r.Context(), own, r.PathValue("cart"), r.Header.Get("Idempotency-Key"), change)
		reply(w, cart, err)
		return
	}
	cart, err := s.carts.Update(r.Context(), r.PathValue("cart"), change)
	reply(w, cart.shown(), err)
}

// quantityError is a change that a cart does not allow.
type quantityError string

func (e quantityError) Error() string { return string(e) }

// load returns a cart and its revision. One that nobody has put anything into is
// empty, at revision 0. The read is linearizable: it sees what any instance has
// acknowledged to its caller.
func (s *service) load(ctx context.Context, name string) (Cart, uint64, error) {
	doc, err := s.carts.Get(ctx, name)
	if errors.Is(err, client.ErrNotFound) {
		return Cart{Items: map[string]int{}}, 0, nil
	}
	return doc.Value, doc.Item.ModRevision, err
}

// checkout turns the cart into an order: in one transaction the order is there
// and the cart is gone, if the cart is still the one that was read.
//
// The number comes from a counter that all instances share. It is taken before,
// so a checkout that fails leaves a gap; no number is ever used twice.
func (s *service) checkout(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("cart")
	order := Order{Cart: name}
	var guards []client.TxnOption
	if own := client.OwnershipOf(r.Context()); own != nil {
		guards = append(guards, own.Guard())
		defer s.owned.forget(own, name)
	}
	for {
		cart, revision, err := s.load(r.Context(), name)
		if err != nil {
			reply(w, nil, err)
			return
		}
		if len(cart.Items) == 0 {
			fail(w, http.StatusConflict, "the cart is empty")
			return
		}
		if order.Number == 0 {
			if order.Number, err = s.store.Add(r.Context(), orderNumber, 1); err != nil {
				// Not even a number that may have been taken does harm.
				fail(w, http.StatusServiceUnavailable, "nothing was ordered: "+err.Error())
				return
			}
		}
		order.Items = cart.Items
		value, err := json.Marshal(order)
		if err != nil {
			reply(w, nil, err)
			return
		}
		res, err := s.store.Txn().
			If(client.ModRevisionOf(cartPrefix+name).Equal(revision)).
			Then(
				client.OpPut(orderPrefix+strconv.FormatInt(order.Number, 10), value),
				client.OpDelete(cartPrefix+name),
			).
			Commit(r.Context(), guards...)
		if err == nil && !res.Succeeded {
			continue // the cart has changed
		}
		w.Header().Set("Location", "/orders/"+strconv.FormatInt(order.Number, 10))
		reply(w, order, err)
		return
	}
}

func (s *service) getOrder(w http.ResponseWriter, r *http.Request) {
	item, err := s.store.Get(r.Context(), orderPrefix+r.PathValue("number"))
	reply(w, json.RawMessage(item.Value), err)
}

// healthz says whether this instance should get requests. It does not ask the
// cluster: were that away, taking every instance out of service would help nobody.
func (s *service) healthz(w http.ResponseWriter, _ *http.Request) {
	select {
	case <-s.stopping:
		fail(w, http.StatusServiceUnavailable, "stopping")
	default:
		reply(w, map[string]bool{"ok": true}, nil)
	}
}

// reply writes v, or what err means to the caller of this service.
func reply(w http.ResponseWriter, v any, err error) {
	var refused quantityError
	switch {
	case errors.As(err, &refused):
		fail(w, http.StatusUnprocessableEntity, refused.Error())
	case err == nil:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(v)
	case errors.Is(err, client.ErrGuardFailed):
		w.Header().Set("Retry-After", "1")
		fail(w, http.StatusServiceUnavailable, "nothing was done, another instance has the cart now: try again")
	case errors.Is(err, client.ErrNotFound):
		fail(w, http.StatusNotFound, "not found")
	case errors.Is(err, client.ErrBadRequest), errors.Is(err, client.ErrTooLarge):
		fail(w, http.StatusBadRequest, err.Error())
	case errors.Is(err, client.ErrUnknown):
		// To try again by ourselves could make the change twice. The caller knows
		// whether that matters.
		fail(w, http.StatusGatewayTimeout, "it may have been done, look before trying again: "+err.Error())
	case errors.Is(err, client.ErrUnavailable):
		w.Header().Set("Retry-After", "1")
		fail(w, http.StatusServiceUnavailable, "nothing was done, try again: "+err.Error())
	default:
		fail(w, http.StatusInternalServerError, err.Error())
	}
}

func fail(w http.ResponseWriter, status int, text string) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(map[string]string{"error": text})
}
