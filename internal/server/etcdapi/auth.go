package etcdapi

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"trivet/internal/access"
)

// API tokens take the place of etcd's users and roles; see docs/security.md. An etcd client logs in with a
// token's name or ID as the user name, and the token itself as the password.

// auth implements etcd's Auth service.
type auth struct {
	pb.UnimplementedAuthServer
	srv *Server
}

// Authenticate checks that the password is a token with the given name or ID, and returns the password as the
// credential for later calls.
func (a auth) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if !access.IsSecret(r.Password) {
		if !a.srv.cfg.RequireToken {
			return nil, rpctypes.ErrGRPCAuthNotEnabled
		}
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	token, p := a.srv.gate.Identify(r.Password, func() context.Context { return ctx })
	switch {
	case p != nil && etcdErrors[p.Code] == rpctypes.ErrGRPCInvalidAuthToken:
		return nil, rpctypes.ErrGRPCAuthFailed
	case p != nil:
		return nil, errorOf(ctx, p)
	case token == nil:
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	case r.Name != token.Name && r.Name != access.FormatID(token.Id):
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Header: a.srv.headerNow(), Token: r.Password}, nil
}

func (a auth) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Header: a.srv.headerNow(), Enabled: a.srv.cfg.RequireToken, AuthRevision: 1}, nil
}

// unsupportedUserManagement returns the error for user and role management, which is not supported.
func unsupportedUserManagement(what string) error {
	return unsupported(what, "trivet token create, list and revoke")
}

func (auth) AuthEnable(context.Context, *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	return nil, unsupported("enabling authentication", "trivet cert init and trivet serve --certs")
}

func (auth) AuthDisable(context.Context, *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	return nil, unsupported("disabling authentication", "trivet serve without --certs")
}

func (auth) UserAdd(context.Context, *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	return nil, unsupportedUserManagement("adding a user")
}

func (auth) UserGet(context.Context, *pb.AuthUserGetRequest) (*pb.AuthUserGetResponse, error) {
	return nil, unsupportedUserManagement("getting a user")
}

func (auth) UserList(context.Context, *pb.AuthUserListRequest) (*pb.AuthUserListResponse, error) {
	return nil, unsupportedUserManagement("listing users")
}

func (auth) UserDelete(context.Context, *pb.AuthUserDeleteRequest) (*pb.AuthUserDeleteResponse, error) {
	return nil, unsupportedUserManagement("deleting a user")
}

func (auth) RoleAdd(context.Context, *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	return nil, unsupportedUserManagement("adding a role")
}

func (auth) RoleList(context.Context, *pb.AuthRoleListRequest) (*pb.AuthRoleListResponse, error) {
	return nil, unsupportedUserManagement("listing roles")
}

func (auth) RoleGrantPermission(context.Context, *pb.AuthRoleGrantPermissionRequest) (*pb.AuthRoleGrantPermissionResponse, error) {
	return nil, unsupportedUserManagement("granting a permission")
}
