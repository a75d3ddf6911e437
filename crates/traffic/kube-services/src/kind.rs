//! The kinds of objects that are watched.

/// A kind of object that is watched.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[allow(missing_docs, reason = "Kubernetes names them")]
pub enum ObjectKind {
    GlobalService,
    Service,
    Ingress,
    HttpRoute,
    GrpcRoute,
    TcpRoute,
    TlsRoute,
    ListenerSet,
    Gateway,
    EndpointSlice,
}

pub(crate) const GATEWAY_GROUP: &str = "gateway.networking.k8s.io";

impl ObjectKind {
    /// In the order to list them in: a target that is listed later is not older than the object
    /// that refers to it.
    pub const ALL: [Self; 10] = [
        Self::GlobalService,
        Self::Service,
        Self::Ingress,
        Self::HttpRoute,
        Self::GrpcRoute,
        Self::TcpRoute,
        Self::TlsRoute,
        Self::ListenerSet,
        Self::Gateway,
        Self::EndpointSlice,
    ];

    /// As in manifests.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::GlobalService => "GlobalService",
            Self::Service => "Service",
            Self::Ingress => "Ingress",
            Self::HttpRoute => "HTTPRoute",
            Self::GrpcRoute => "GRPCRoute",
            Self::TcpRoute => "TCPRoute",
            Self::TlsRoute => "TLSRoute",
            Self::ListenerSet => "ListenerSet",
            Self::Gateway => "Gateway",
            Self::EndpointSlice => "EndpointSlice",
        }
    }

    /// The paths of the objects in all namespaces, one for each version of the API, the newest
    /// first.
    pub fn paths(self) -> &'static [&'static str] {
        match self {
            Self::GlobalService => &["/apis/pointsman.io/v1alpha1/globalservices"],
            Self::Service => &["/api/v1/services"],
            Self::Ingress => &["/apis/networking.k8s.io/v1/ingresses"],
            Self::HttpRoute => &["/apis/gateway.networking.k8s.io/v1/httproutes"],
            Self::GrpcRoute => &["/apis/gateway.networking.k8s.io/v1/grpcroutes"],
            Self::TcpRoute => &[
                "/apis/gateway.networking.k8s.io/v1/tcproutes",
                "/apis/gateway.networking.k8s.io/v1alpha2/tcproutes",
            ],
            Self::TlsRoute => &[
                "/apis/gateway.networking.k8s.io/v1/tlsroutes",
                "/apis/gateway.networking.k8s.io/v1alpha3/tlsroutes",
                "/apis/gateway.networking.k8s.io/v1alpha2/tlsroutes",
            ],
            Self::ListenerSet => &["/apis/gateway.networking.k8s.io/v1/listenersets"],
            Self::Gateway => &["/apis/gateway.networking.k8s.io/v1/gateways"],
            Self::EndpointSlice => &["/apis/discovery.k8s.io/v1/endpointslices"],
        }
    }

    /// Whether a cluster may lack it. The Gateway API is not built in.
    pub fn is_optional(self) -> bool {
        self.is_route() || matches!(self, Self::Gateway | Self::ListenerSet)
    }

    pub(crate) fn is_route(self) -> bool {
        matches!(
            self,
            Self::HttpRoute | Self::GrpcRoute | Self::TcpRoute | Self::TlsRoute
        )
    }
}
