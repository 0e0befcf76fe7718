"""A server subprocess with the preconfigured clients that all test servers offer."""

from pyetcd.launch import etcd_process
from pyetcd.testing.base_server import ServerClients


class EtcdProcess(etcd_process.EtcdProcess, ServerClients):
    __doc__ = etcd_process.EtcdProcess.__doc__

    def close(self) -> None:
        """Close the clients from ``client()``, stop the server and delete its temporary files."""
        self.close_clients()
        super().close()
