"""The small files beside a database or a migration state keep their meaning."""

from unittest.mock import Mock

from pyetcd.migrate.engine.foreign_key_log import ForeignKeyLog

from pyetcd.server.datadir.import_etcd import UNCONFIRMED
from pyetcd.server.datadir.membership_repair import import_status, lost_voters
from tests.upgrades.record import RECORDED

SAMPLE = RECORDED / "side-files" / "86cb6b6"


def test_recorded_import_stays_unconfirmed_and_keeps_its_disputed_voters():
    membership = Mock(**{"conf_state.return_value.learners": (0x1A, 0x2B, 0x3C)})
    assert import_status(str(SAMPLE)) == UNCONFIRMED
    assert lost_voters(str(SAMPLE), Mock(), membership) == {0x1A, 0x2B}


def test_recorded_log_of_foreign_keys_returns_the_keys_of_each_revision():
    assert [ForeignKeyLog(SAMPLE).load(each) for each in (2, 4)] == [{b"a", b"b"}, {b"b", b"c"}]
