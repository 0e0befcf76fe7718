"""A server subprocess with the preconfigured clients that all test servers offer."""

from pyetcd.launch.etcd_process import SingleNodeProcess
from pyetcd.testing.base_server import ServerClients


class EtcdProcess(SingleNodeProcess, ServerClients):
    """A single-node server that runs as a subprocess on free ports of 127.0.0.1.

    The data is on disk and survives ``stop`` and ``kill``. For example:

        with EtcdProcess() as etcd:
            client = etcd.client()
            etcd.kill()
            etcd.start()

    The server ends when the current process exits or is killed. It inherits only those ``ETCD_*`` variables that tune
    a server, such as ``ETCD_LOG_LEVEL``. Pass any other ``ETCD_*`` variable in ``environment``.

    Args:
        command: Command to run, optionally with flags, as a string or a list of arguments. The default runs pyetcd.
        folder: Directory for the data and the log. If None, a temporary directory is used, and ``close`` deletes it.
        flags: Additional etcd flags. They override the generated flags, because etcd uses the last value of a flag.
        environment: Additional environment variables for the process.
        advertised: Client and peer URLs to advertise. The default is the URLs on which the server listens.

    Attributes:
        client_port: The port for clients.
        peer_port: The port for peers.
        data_dir: The data directory.
        log: The file that receives the output of the process.
        process: The ``subprocess.Popen`` object, or None if the server is stopped.
    """

    def close(self) -> None:
        """Close the clients from ``client()``, stop the server and delete its temporary files."""
        self.close_clients()
        super().close()
